using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

internal static partial class Log
{
    // The output cache

    [LoggerMessage(640, LogLevel.Warning, "OutputCacheOptions.SizeLimit is {Bytes} bytes, but has no effect: pages share the node's memory budget with all other entries. Set Memory.SizeLimit instead.")]
    public static partial void OutputSizeLimitIgnored(ILogger logger, long bytes);
}
