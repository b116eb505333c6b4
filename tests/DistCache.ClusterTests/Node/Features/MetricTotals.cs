using System.Collections.Concurrent;
using System.Diagnostics.Metrics;

namespace DistCache.ClusterTests;

/// <summary>Reads the library's counters of hits. Only the difference between two readings has a meaning.</summary>
internal sealed class MetricTotals : IDisposable
{
    public const string NearHits = "distcache.near.hits";
    public const string ReplicaHits = "distcache.replica.hits";

    private readonly MeterListener _listener = new();
    private readonly ConcurrentDictionary<string, long> _totals = new();

    public MetricTotals()
    {
        _listener.InstrumentPublished = static (instrument, listener) =>
        {
            if (instrument.Name is NearHits or ReplicaHits)
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        _listener.SetMeasurementEventCallback<long>(
            (instrument, value, _, _) =>
                _totals.AddOrUpdate(instrument.Name, value, (_, sum) => instrument.IsObservable ? value : sum + value)
        );
        _listener.Start();
    }

    public long Read(string name)
    {
        _listener.RecordObservableInstruments();
        return _totals.GetValueOrDefault(name);
    }

    public void Dispose() => _listener.Dispose();
}
