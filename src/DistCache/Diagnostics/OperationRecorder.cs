using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Numerics;

namespace DistCache.Diagnostics;

/// <summary>
/// Counts the operations of this process and their durations, for as long as a dashboard keeps asking for them. The recorder listens to the
/// library's own instruments, so that operations cost nothing extra while no dashboard is open.
/// </summary>
internal sealed class OperationRecorder : IDisposable
{
    /// <summary>
    /// The number of histogram buckets. Each is twice as wide as the previous bucket, from a microsecond to half a minute.
    /// </summary>
    public const int Buckets = 26;

    private static readonly TimeSpan Lease = TimeSpan.FromSeconds(15);

    private readonly Lock _lock = new();
    private readonly long[] _times = new long[Buckets];
    private MeterListener? _listener;
    private Timer? _end;
    private bool _isDisposed;
    private long _askedAt;
    private long _hits;
    private long _misses;
    private long _failures;
    private long _operations;

    /// <summary>Returns the counts so far. Starts counting, or keeps it going for at least another 15 s.</summary>
    public OperationCounts Read()
    {
        lock (_lock)
        {
            _askedAt = Stopwatch.GetTimestamp();
            if (_listener is null && !_isDisposed)
            {
                _listener = new MeterListener { InstrumentPublished = Listen };
                _listener.SetMeasurementEventCallback<long>((_, count, tags, _) => Count(count, tags));
                _listener.SetMeasurementEventCallback<double>((_, seconds, _, _) => Interlocked.Increment(ref _times[BucketOf(seconds)]));
                _listener.Start();
                _end = new Timer(_ => EndIfIdle(), null, Lease, Lease);
            }
        }

        return new OperationCounts(
            Interlocked.Read(ref _operations),
            Interlocked.Read(ref _hits),
            Interlocked.Read(ref _misses),
            Interlocked.Read(ref _failures),
            [.. _times]
        );
    }

    /// <summary>
    /// Stops counting permanently. A later <c>Read</c> does not restart it, because a dashboard may still ask a node that has stopped.
    /// </summary>
    public void Dispose()
    {
        lock (_lock)
        {
            _isDisposed = true;
            EndLocked();
        }
    }

    private static void Listen(Instrument instrument, MeterListener listener)
    {
        if (instrument is { Meter.Name: Metrics.MeterName, Name: "distcache.operations" or "distcache.operation.duration" })
        {
            listener.EnableMeasurementEvents(instrument);
        }
    }

    private static int BucketOf(double seconds) =>
        Math.Min(Buckets - 1, BitOperations.Log2((uint)Math.Clamp(seconds * 1e6, 1, uint.MaxValue)));

    private void Count(long count, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        Interlocked.Add(ref _operations, count);
        foreach (var (name, value) in tags)
        {
            if (name == "result")
            {
                switch (value)
                {
                    case "hit":
                        Interlocked.Add(ref _hits, count);
                        break;
                    case "miss":
                        Interlocked.Add(ref _misses, count);
                        break;
                    case "failed":
                        Interlocked.Add(ref _failures, count);
                        break;
                }
            }
        }
    }

    private void EndIfIdle()
    {
        lock (_lock)
        {
            if (Stopwatch.GetElapsedTime(_askedAt) >= Lease)
            {
                EndLocked();
            }
        }
    }

    private void EndLocked()
    {
        _listener?.Dispose();
        _end?.Dispose();
        (_listener, _end) = (null, null);
    }
}

/// <summary>The operations since a dashboard was opened.</summary>
/// <param name="Operations">The total number of operations.</param>
/// <param name="Hits">Reads that found an entry.</param>
/// <param name="Misses">Reads that found no entry.</param>
/// <param name="Failures">Operations that failed.</param>
/// <param name="Times">A histogram of the durations, with buckets that start at 1, 2, 4, … microseconds.</param>
internal sealed record OperationCounts(long Operations, long Hits, long Misses, long Failures, long[] Times);
