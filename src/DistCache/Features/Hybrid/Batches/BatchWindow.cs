using DistCache.Caches;
using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>The keys that a <see cref="BatchLookup{TId, T}"/> looks up concurrently.</summary>
internal sealed class BatchWindow(int keys, BatchTurns turns)
{
    /// <summary>Bounds the memory and the claims of a call, and the IDs of one factory run.</summary>
    public const int MaximumKeys = 128;

    /// <summary>How long a slow owner of one key may delay loading the other keys.</summary>
    private static readonly TimeSpan LookupWait = TimeSpan.FromMilliseconds(250);

    /// <summary>How long to wait for keys that may be waiting for another factory, perhaps one that waits for this call.</summary>
    private static readonly TimeSpan ShortWait = TimeSpan.FromMilliseconds(50);

    private BatchCall? _reads;
    private BatchCall? _writes;

    /// <summary>The node that runs the calls; null for another implementation, which does not report its waiting calls.</summary>
    public HybridStore? Store { get; set; }

    public BatchTurns Turns => turns;

    /// <inheritdoc cref="BatchKey.EndLookup"/>
    public Countdown Lookups { get; } = new(keys);

    /// <inheritdoc cref="BatchKey.Resolve"/>
    public Countdown Unresolved { get; } = new(keys);

    /// <summary>All keys may move a value of this length at once. Longer values take turns, because the link may be slow.</summary>
    public int UnpacedBytes { get; } = BatchCall.MaximumUnknownLength(keys);

    /// <summary>Paces what is moved before the factory runs.</summary>
    public BatchCall Reads => LazyInitializer.EnsureInitialized(ref _reads, () => new(Time));

    /// <summary>Paces the new objects. It measures its own throughput, which must not include the factory's time.</summary>
    public BatchCall Writes => LazyInitializer.EnsureInitialized(ref _writes, () => new(Time));

#pragma warning disable RS0030 // The fake clock of an application's test would never end a wait. The simulation's clock is used.
    public TimeProvider Time => Store?.Time is IEventLoop ? Store.Time : TimeProvider.System;
#pragma warning restore RS0030

    /// <summary>Waits a limited time for <see cref="BatchKey.Gathered"/>.</summary>
    public Task GatherAsync(Task? gathered)
    {
        var limit = Store is not null && gathered == Lookups.Task ? LookupWait : ShortWait;
        return gathered?.WaitAsync(limit, Time) ?? Time.DelayAsync(limit, CancellationToken.None);
    }

    /// <summary>Completes after a number of signals.</summary>
    public sealed class Countdown(int count) : TaskCompletionSource
    {
        private int _left = count;

        public void Signal()
        {
            if (Interlocked.Decrement(ref _left) == 0)
            {
                SetResult();
            }
        }
    }
}
