using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Caches;

/// <summary>
/// Logs the sets and refreshes that the cluster did not acknowledge, for an application that chose <see cref="OnWriteFailure.Ignore"/>.
/// Wrong arguments still throw. So does a failed removal, because the application would go on serving an entry that it believes is gone.
/// </summary>
internal sealed class IgnoredWrites(TimeProvider time, ILogger logger)
{
    private readonly LogThrottle _throttle = new(TimeSpan.FromMinutes(1), time);
    private long _unreported;

    public void Add(DistCacheUnavailableException exception)
    {
        Interlocked.Increment(ref _unreported);
        if (_throttle.TryPass())
        {
            Log.WritesIgnored(logger, Interlocked.Exchange(ref _unreported, 0), exception.Message);
        }
    }
}
