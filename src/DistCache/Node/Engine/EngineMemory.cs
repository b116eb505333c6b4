using DistCache.Diagnostics;
using DistCache.Storage;

namespace DistCache.Engine;

/// <summary>Divides a node's memory budget, and owns the stores that use it.</summary>
internal sealed class EngineMemory : IDisposable
{
    public EngineMemory(DistCacheOptions options, EngineSeams seams)
    {
        var time = seams.LifetimeTime;
        Budget = seams.Self.Self.IsClient ? MemoryBudget.OfClient(options) : MemoryBudget.Of(options, seams.MayHavePeers);

        // Without peers and files nothing can bring a removed entry back, so tombstones are kept only for callers that compare them.
        var keepsTombstones = seams.EntriesOutliveProcess || options.NeedsTombstones;
        var tombstoneLifetime = keepsTombstones ? options.Replication.TombstoneLifetime : TimeSpan.Zero;
        var protection = ProtectedPrefixes.RulesOf(options.Memory);
        var tier = seams.TierDisk is { } tierDisk ? new TierSettings(tierDisk, options.DiskTier.SizeLimit ?? 0) : null;
        Store = new EntryStore(
            Budget.ForEntries,
            options.Memory.Eviction,
            time,
            seams.Logger,
            seams.StoreLayout,
            tombstoneLifetime,
            protection,
            tier
        )
        {
            SweepTimers = seams.EntriesOutliveProcess ? null : seams.LocalSweepTime,
        };
        NearStore =
            Budget.ForNearCopies > 0
                ? new EntryStore(Budget.ForNearCopies, Eviction.Lru, time, null, seams.StoreLayout) { HoldsNearCopies = true }
                : null;
    }

    public MemoryBudget Budget { get; }

    public EntryStore Store { get; }

    /// <summary>The store of the near cache; null if this node has none.</summary>
    public EntryStore? NearStore { get; }

    public MemoryFigures ReadFigures()
    {
        var stored = Store.Statistics;
        return new MemoryFigures(stored.Entries - stored.Tombstones, stored.Bytes + (NearStore?.UsedBytes ?? 0), stored.EvictedForSize);
    }

    public void Dispose()
    {
        Store.Dispose();
        NearStore?.Dispose();
    }
}
