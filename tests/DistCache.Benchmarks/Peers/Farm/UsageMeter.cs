using System.Diagnostics.Metrics;
using System.Runtime;
using System.Runtime.CompilerServices;

namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>The usage of this process. It listens to only two counters, because each enabled instrument costs the node time.</summary>
internal sealed class UsageMeter : IDisposable
{
    private readonly MeterListener _listener = new();
    private readonly StrongBox<long> _messages = new();
    private readonly StrongBox<long> _batches = new();

    public UsageMeter()
    {
        _listener.InstrumentPublished = Listen;
        _listener.SetMeasurementEventCallback<long>(
            static (_, count, _, total) => Interlocked.Add(ref ((StrongBox<long>)total!).Value, count)
        );
        _listener.Start();
    }

    public Usage Read() =>
        new(
            Environment.CpuUsage.TotalTime.TotalSeconds,
            Volatile.Read(ref _messages.Value),
            Volatile.Read(ref _batches.Value),
            JitInfo.GetCompiledMethodCount()
        );

    public void Dispose() => _listener.Dispose();

    private void Listen(Instrument instrument, MeterListener listener)
    {
        var total = instrument.Name switch
        {
            "distcache.wire.messages.sent" => _messages,
            "distcache.wire.batches.sent" => _batches,
            _ => null,
        };
        if (total is not null)
        {
            listener.EnableMeasurementEvents(instrument, total);
        }
    }
}
