using System.Runtime.InteropServices;
using DistCache.Guarding;

namespace DistCache.Server.Commands;

/// <summary>
/// Turns the first SIGTERM or Ctrl+C into a cancellation, so that a save is withdrawn and a backup deletes its unfinished files. A second
/// signal ends the process.
/// </summary>
internal sealed class Interruption : IDisposable
{
    // Never disposed, because a handler may still be running.
    private static readonly CancellationTokenSource Source = new();

    private readonly PosixSignalRegistration[] _registrations =
    [
        PosixSignalRegistration.Create(PosixSignal.SIGINT, Handle),
        PosixSignalRegistration.Create(PosixSignal.SIGTERM, Handle),
    ];

    public CancellationToken Token { get; } = Source.Token;

    public void Dispose() => Array.ForEach(_registrations, static registration => registration.Dispose());

    private static void Handle(PosixSignalContext signal)
    {
        signal.Cancel = !Source.IsCancellationRequested;
        Source.CancelAsync().Forget();
    }
}
