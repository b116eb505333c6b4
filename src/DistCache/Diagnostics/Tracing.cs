using System.Diagnostics;

namespace DistCache.Diagnostics;

/// <summary>The activity source "DistCache": one activity for each operation of the application. No tag names a key or a value.</summary>
internal static class Tracing
{
    public const string SourceName = "DistCache";

    private static readonly ActivitySource Source = new(SourceName);

    public static bool IsListenedTo => Source.HasListeners();

    /// <summary>The caller's activity as W3C trace context, for the nodes that are asked; null if it is not recorded.</summary>
    public static string? Current =>
        IsListenedTo && Activity.Current is { Recorded: true, IdFormat: ActivityIdFormat.W3C } current ? current.Id : null;

    /// <summary>Starts a server activity as a child of another node's activity; null if no listener samples it.</summary>
    public static Activity? BeginAnswer(string? trace) =>
        trace is not null && ActivityContext.TryParse(trace, null, isRemote: true, out var caller)
            ? Source.StartActivity("distcache answer", ActivityKind.Server, caller)
            : null;

    /// <summary>Starts an activity; null if no listener samples it.</summary>
    public static Activity? Begin(string operation) =>
        IsListenedTo ? Source.StartActivity($"distcache {operation}", ActivityKind.Client) : null;
}
