using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>
/// Warns if the entries and the garbage-collected heap may together use more memory than there is. The entries are outside the heap, and
/// the garbage collector does not know of them: in a container it may take three quarters of the limit for itself, and the system ends the
/// process when both are full.
/// </summary>
internal static class MemoryBudgetCheck
{
    /// <summary>The memory is computed from a percentage, so a budget that fits exactly may seem a few bytes too large.</summary>
    private const long RoundingBytes = 64 << 10;

    public static void Run(long sizeLimit, ILogger logger)
    {
        var info = GC.GetGCMemoryInfo();

        // The garbage collector knows a container's memory limit on every platform, but reports only a percentage of it.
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

    /// <summary>
    /// Whether entries and heap may together exceed the memory. A heap without its own limit is not counted: it may use all memory, but the
    /// garbage collector works harder when memory becomes scarce.
    /// </summary>
    /// <param name="sizeLimit">The budget for entries.</param>
    /// <param name="heapLimit">What the heap may use: its own limit, or all memory.</param>
    /// <param name="memory">The memory of the machine or container, within a rounding error.</param>
    internal static bool Exceeds(long sizeLimit, long heapLimit, long memory) =>
        sizeLimit + (heapLimit < memory / 100 * 99 ? heapLimit : 0) > memory + RoundingBytes;
}
