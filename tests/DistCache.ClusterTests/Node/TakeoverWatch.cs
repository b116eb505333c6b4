using System.Diagnostics.Metrics;

namespace DistCache.ClusterTests;

/// <summary>
/// Whether this node is still fetching what it owns, and how many entries it holds, as its instruments tell. What a test kills next depends on it, since only
/// what has its copies again may lose one.
/// </summary>
internal sealed class TakeoverWatch : IDisposable
{
    private const string Slots = "distcache.takeover.slots";
    private const string HeldEntries = "distcache.memory.entries";

    private readonly Lock _lock = new();
    private readonly MeterListener _listener = new();
    private long _slots;
    private long _entries;

    public TakeoverWatch()
    {
        _listener.InstrumentPublished = static (instrument, listener) =>
        {
            if (instrument is { Meter.Name: "DistCache", Name: Slots or HeldEntries })
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        _listener.SetMeasurementEventCallback<long>(
            (instrument, value, _, _) => _ = instrument.Name == Slots ? _slots += value : _entries += value
        );
        _listener.Start();
    }

    public (bool IsImporting, long Entries) Read()
    {
        lock (_lock)
        {
            (_slots, _entries) = (0, 0);
            _listener.RecordObservableInstruments();
            return (_slots > 0, _entries);
        }
    }

    public void Dispose() => _listener.Dispose();
}
