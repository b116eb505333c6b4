using System.Diagnostics.CodeAnalysis;
using System.Runtime.ExceptionServices;
using DistCache.Diagnostics;
using DistCache.Guarding;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Web;

/// <summary>
/// The session of one request. ASP.NET Core's <see cref="DistributedSession"/> keeps the values and defines the stored format. This class
/// reads the entry before the request runs, and remembers the changes that must be merged into the stored session.
/// </summary>
internal sealed class PreloadedSession(
    SessionStore store,
    string sessionKey,
    TimeSpan idleTimeout,
    TimeSpan ioTimeout,
    Func<bool> tryEstablish,
    bool isNew
) : ISession
{
    private const string FailsAtFirstUse = "A use of the session throws the exception. A request without such a use need not fail.";

    /// <summary>Within this time of a read or a write, <see cref="CommitAsync"/> does not restart the idle time-out again.</summary>
    private static readonly TimeSpan LongestFreshness = TimeSpan.FromSeconds(1);

    private SessionEntry? _entry;
    private ExceptionDispatchInfo? _loadFailure;
    private DistributedSession? _inner;
    private bool _wasLoadCalled;
    private ClearMark _knownClear;
    private SessionChanges? _changes;

    // When this request last restarted the idle time-out. Null for a new session that is not stored yet.
    private long? _renewedAt;

    // The last write has failed and its caller got the exception. Only the application repeats such a write.
    private bool _isFailureReported;

    public bool IsNew => isNew;

    public bool IsAvailable => TryLoad() && Inner.IsAvailable;

    public string Id => Inner.Id;

    public IEnumerable<string> Keys => Inner.Keys;

    private bool IsFresh =>
        _renewedAt is { } at && store.Time.GetElapsedTime(at) is var age && age <= LongestFreshness && age <= idleTimeout / 20;

    /// <summary>Throws if the read has failed, because the application would take an empty session for the visitor's session.</summary>
    private DistributedSession Inner
    {
        get
        {
            if (!TryLoad())
            {
                _loadFailure!.Throw();
            }

            return _inner ??= new DistributedSession(
                _entry ??= new SessionEntry(loaded: null),
                sessionKey,
                idleTimeout,
                ioTimeout,
                tryEstablish,
                store.Loggers,
                isNew
            );
        }
    }

    [SuppressMessage("Design", "CA1031:Do not catch general exception types", Justification = FailsAtFirstUse)]
    public async ValueTask PreloadAsync()
    {
        try
        {
            Accept(await store.ReadAsync(sessionKey, ioTimeout).ConfigureAwait(false));
        }
        catch (Exception exception)
        {
            _loadFailure = ExceptionDispatchInfo.Capture(exception);
        }
    }

    public async Task LoadAsync(CancellationToken cancellationToken = default)
    {
        // The application may have taken a lock since the preload, and relies on seeing what the lock's last holder has stored.
        if (_inner is null && !isNew && !_wasLoadCalled)
        {
            await PreloadAsync().ConfigureAwait(false);
            _wasLoadCalled = _loadFailure is null;
        }

        _loadFailure?.Throw();
    }

    /// <summary>Writes the changes. If there are none, restarts the idle time-out, so that a long response can keep its session.</summary>
    public Task CommitAsync(CancellationToken cancellationToken = default) =>
        _changes is not null ? WriteAsync(_changes, cancellationToken)
        : IsFresh ? Task.CompletedTask
        : RenewAsync(cancellationToken);

    /// <summary>Writes the changes, if there are any. The visitor's abort of the request does not cancel the write.</summary>
    public Task SaveAsync() => _isFailureReported || _changes is null ? Task.CompletedTask : WriteAsync(_changes, CancellationToken.None);

    /// <summary>Restarts the idle time-out, unless the visitor certainly has no session.</summary>
    public async Task RenewAsync(CancellationToken cancellationToken = default)
    {
        if (!isNew || _renewedAt is not null)
        {
            using var timeout = new TimeLimit(ioTimeout, linked: cancellationToken);
            await store.Cache.RefreshAsync(sessionKey, timeout.Token).ConfigureAwait(false);
            _renewedAt = store.Time.GetTimestamp();
        }
    }

    public bool TryGetValue(string key, [NotNullWhen(true)] out byte[]? value) => Inner.TryGetValue(key, out value);

    public void Set(string key, byte[] value)
    {
        Inner.Set(key, value);
        Change().Set(key, value);
    }

    public void Remove(string key)
    {
        // TempData removes its key on every page. Applied to a later state, that would remove what another request has stored.
        if (Inner.TryGetValue(key, out _))
        {
            Inner.Remove(key);
            Change().Remove(key);
        }
    }

    public void Clear()
    {
        Inner.Clear();
        Change().Clear();
    }

    private SessionChanges Change()
    {
        _isFailureReported = false;
        return _changes ??= new SessionChanges(_knownClear);
    }

    /// <summary>Reads the session of a request that was not preloaded, and returns whether the session could be read.</summary>
    [SuppressMessage("Design", "CA1031:Do not catch general exception types", Justification = FailsAtFirstUse)]
    private bool TryLoad()
    {
        if (!isNew && _entry is null && _loadFailure is null)
        {
            try
            {
                Accept(store.Read(sessionKey));
            }
            catch (Exception exception)
            {
                _loadFailure = ExceptionDispatchInfo.Capture(exception);
            }
        }

        return _loadFailure is null;
    }

    private void Accept(byte[]? loaded) =>
        (_entry, _loadFailure, _knownClear, _renewedAt) = (new(loaded), null, ClearMark.Of(loaded), store.Time.GetTimestamp());

    private async Task WriteAsync(SessionChanges changes, CancellationToken cancellationToken)
    {
        try
        {
            // This only formats the values as the request sees them.
            await Inner.CommitAsync(cancellationToken).ConfigureAwait(false);
            var options = new DistributedCacheEntryOptions { SlidingExpiration = idleTimeout };
            using var timeout = new TimeLimit(ioTimeout, linked: cancellationToken);
            if (!isNew || _renewedAt is not null)
            {
                if (await store.MergeAsync(sessionKey, changes, _entry!.Value, options, timeout.Token).ConfigureAwait(false))
                {
                    _knownClear = changes.Mark;
                }
                else
                {
                    Log.SessionChangesDropped(store.Logger);
                }

                _renewedAt = store.Time.GetTimestamp();
            }
            else if (_entry!.Value is { } first)
            {
                // The browser has no cookie yet, so no other request can have this session.
                await store.Cache.SetAsync(sessionKey, first, options, timeout.Token).ConfigureAwait(false);
                _renewedAt = store.Time.GetTimestamp();
            }

            _changes = null;
        }
        catch (Exception) when (!cancellationToken.IsCancellationRequested)
        {
            _isFailureReported = true;
            throw;
        }
    }
}
