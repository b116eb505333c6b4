using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// Event 633: the writes of HybridCache that fail without an exception.
internal static partial class Log
{
    [LoggerMessage(
        633,
        LogLevel.Warning,
        "HybridCache could not store an object in the cluster, and went on (Hybrid.IgnoreFailedWrites). Other instances may return an "
            + "older object until it expires. Reported at most once a minute."
    )]
    public static partial void HybridWriteIgnored(ILogger logger, Exception? exception);
}
