using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>The part of a node's memory budget that near copies have, with the tables that tell which copies are out of date.</summary>
internal static class MemoryBudget
{
    /// <summary>An eighth of the whole, unless set.</summary>
    private const int Part = 8;

    /// <summary>For each bucket its epoch, and a bit for each member that has copies.</summary>
    private const long TableBytes = KeyBucket.Count * (sizeof(uint) + sizeof(long));

    public static readonly long Smallest = Math.Max(2 << 20, EntryStore.MinimumSizeLimit + TableBytes);

    /// <summary>What is taken from the budget, and what the copies have of that. Nothing if this node keeps none.</summary>
    public static (long Taken, long ForCopies) Of(DistCacheOptions options)
    {
        var taken =
            !options.Near.Enabled || options.Cluster.Listen is null || options.Replication.ReadFrom == ReadFrom.Majority
                ? 0
                : options.Near.SizeLimit ?? (options.Memory.SizeLimit / Part);
        return taken < Smallest ? default : (taken, taken - TableBytes);
    }

    /// <summary>Not for a local cache, which runs with the settings of a cluster on a developer's machine.</summary>
    public static void WarnIfUnused(DistCacheOptions options, ILogger logger)
    {
        if (
            options.Cluster.Listen is not null
            && Of(options).Taken == 0
            && (options.Near.SizeLimit is not null || options.Near.Expiration != new NearOptions().Expiration)
        )
        {
            Log.NearOptionsUnused(
                logger,
                !options.Near.Enabled ? "Near.Enabled is false"
                    : options.Replication.ReadFrom == ReadFrom.Majority ? "Replication.ReadFrom is Majority"
                    : $"an eighth of Memory.SizeLimit is less than {Smallest} bytes"
            );
        }
    }

    /// <summary>What the objects of HybridCache have of the budget, an eighth too. Nothing if the application has no HybridCache, or if too little is left for entries.</summary>
    public static long ForObjects(DistCacheOptions options, long taken)
    {
        var wanted = options.HasHybridCache ? options.Memory.SizeLimit / Part : 0;
        return options.Memory.SizeLimit - taken - wanted >= EntryStore.MinimumSizeLimit ? wanted : 0;
    }
}
