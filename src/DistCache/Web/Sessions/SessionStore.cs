using DistCache.Engine;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Logging;

namespace DistCache.Web;

/// <summary>
/// Creates the session of each request for ASP.NET Core's <see cref="SessionMiddleware"/>, which handles the cookie, and reads and writes
/// the entries of these sessions.
/// </summary>
/// <param name="cache">The application's cache, with its decorators.</param>
/// <param name="versioned">The same entries with compare-and-set; null if the application has decorated or replaced its cache.</param>
/// <param name="hidesReadFailures">The node reports an unanswered read as a miss, unless the read is a <see cref="CertainRead"/>.</param>
/// <param name="time">The application's clock.</param>
/// <param name="loggers">The application's loggers.</param>
/// <param name="logger">The node's logger.</param>
internal sealed class SessionStore(
    IDistributedCache cache,
    IDistCache? versioned,
    bool hidesReadFailures,
    TimeProvider time,
    ILoggerFactory loggers,
    ILogger logger
) : ISessionStore
{
    /// <summary>Each attempt at a silent primary takes <c>Replication.Timeout</c>, and its replica leads after about two.</summary>
    private const int MaximumAttempts = 5;

    public IDistributedCache Cache => cache;

    public TimeProvider Time => time;

    public ILogger Logger => logger;

    public ILoggerFactory Loggers { get; } = new OneLogger(loggers.CreateLogger<DistributedSession>());

    public ISession Create(
        string sessionKey,
        TimeSpan idleTimeout,
        TimeSpan ioTimeout,
        Func<bool> tryEstablishSession,
        bool isNewSessionKey
    ) => new PreloadedSession(this, sessionKey, idleTimeout, ioTimeout, tryEstablishSession, isNewSessionKey);

    /// <exception cref="TimeoutException">The read took longer than <c>SessionOptions.IOTimeout</c>.</exception>
    public Task<byte[]?> ReadAsync(string key, TimeSpan timeout)
    {
        var read = hidesReadFailures ? ReadCertainlyAsync(key) : cache.GetAsync(key);
#pragma warning disable RS0030 // ASP.NET Core measures this time-out in real time, and the simulation has no requests.
        return read.WaitAsync(timeout);
#pragma warning restore RS0030
    }

    /// <summary>Blocks the thread, as <c>UseSession</c> does.</summary>
    public byte[]? Read(string key)
    {
        using var certain = CertainRead.Begin();
        return cache.Get(key);
    }

    /// <summary>Applies the changes of a request to the stored session.</summary>
    /// <param name="key">The key of the session.</param>
    /// <param name="changes">They may be applied twice, because the outcome of a compare-and-set can be unknown.</param>
    /// <param name="own">The session as the request sees it.</param>
    /// <param name="options">The idle time-out.</param>
    /// <param name="cancellationToken">Cancels the save, which may still take effect.</param>
    /// <returns>False if another request has cleared the session, so that the changes were dropped.</returns>
    /// <exception cref="DistCacheUnavailableException">The cluster did not answer, or silent members may hold the session.</exception>
    public async Task<bool> MergeAsync(
        string key,
        SessionChanges changes,
        byte[]? own,
        DistributedCacheEntryOptions options,
        CancellationToken cancellationToken
    )
    {
        // A session that is written after a false miss would replace the real one when its owners return. A Clear is meant to do that.
        // A request that began with a false miss can save once the owners are back, and then replaces only the keys that it has set.
        // If that session has the mark of any Clear, the request saves nothing, because it cannot tell how old the mark is.
        using var certain = CertainRead.Begin(refusesDoubtfulMiss: !changes.Clears);
        var isOvertaken = false;
        for (var attempt = 0; versioned is not null && attempt < MaximumAttempts; attempt++)
        {
            try
            {
                await versioned.UpdateBytesAsync(key, Apply, options, cancellationToken).ConfigureAwait(false);
                return !isOvertaken;
            }
            catch (DistCacheUnavailableException exception)
            {
                // Requests that have timed out together must not go on without compare-and-set: they would overwrite each other.
                if (!exception.IsTimeOut)
                {
                    break;
                }
            }
        }

        // Atomic operations are refused in more situations than plain writes, for instance beside a node of release 0.1.
        var merged = Apply(await cache.GetAsync(key, cancellationToken).ConfigureAwait(false));
        if (!isOvertaken)
        {
            await cache.SetAsync(key, merged, options, cancellationToken).ConfigureAwait(false);
        }

        return !isOvertaken;

        byte[] Apply(byte[]? stored)
        {
            isOvertaken = changes.IsOvertakenBy(stored);
            return changes.ApplyTo(stored, own);
        }
    }

    private Task<byte[]?> ReadCertainlyAsync(string key) =>
        CertainRead.RunAsync(() => new ValueTask<byte[]?>(cache.GetAsync(key))).AsTask();

    /// <summary>Each session asks for its logger, and the application's factory takes a lock for that.</summary>
    private sealed class OneLogger(ILogger logger) : ILoggerFactory
    {
        public ILogger CreateLogger(string categoryName) => logger;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public void Dispose() { }
    }
}
