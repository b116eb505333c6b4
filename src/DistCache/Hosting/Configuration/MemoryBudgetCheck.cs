using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>
/// Warns if the entries and the garbage-collected heap may together use more memory than there is. The entries are outside the heap, and the garbage collector does not
/// know of them: in a container it may take three quarters of the limit for itself, and the system ends the process when both are full.
/// </summary>
internal static class MemoryBudgetCheck
{
    public static void Run(long sizeLimit, ILogger logger)
    {
        var info = GC.GetGCMemoryInfo();

        // The garbage collector knows the limit of a container, on every system. It only tells a share of that.
        var percent =
            GC.GetConfigurationVariables().TryGetValue("GCHighMemPercent", out var value) && value is long and > 0 and <= 100
                ? (long)value
                : 90;
        var memory = (long)(info.HighMemoryLoadThresholdBytes * 100.0 / percent);
        if (Exceeds(sizeLimit, info.TotalAvailableMemoryBytes, memory))
        {
            Log.MemoryExceeded(logger, sizeLimit, info.TotalAvailableMemoryBytes, memory);
        }
    }

    /// <summary>Without a limit of its own the heap may use all memory, and the garbage collector works harder when that becomes scarce. Then only the entries count.</summary>
    /// <param name="sizeLimit">The budget for entries.</param>
    /// <param name="heapLimit">What the heap may use: its own limit, or all memory.</param>
    /// <param name="memory">The memory of the machine or container, within a rounding error.</param>
    internal static bool Exceeds(long sizeLimit, long heapLimit, long memory) =>
        sizeLimit + (heapLimit < memory / 100 * 99 ? heapLimit : 0) > memory;
}
