using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Web;

/// <summary>What one request has changed in its session since its last save. Only that is applied to the stored session.</summary>
/// <param name="basis">The latest <c>Clear</c> that the request knows of.</param>
internal sealed class SessionChanges(ClearMark basis)
{
    /// <summary>The values that were set, and null for those that were removed.</summary>
    private readonly Dictionary<string, byte[]?> _values = [];

    private ClearMark _ownClear;

    /// <summary>The request has called <c>Clear</c>, so the result does not depend on the stored values.</summary>
    public bool Clears => _ownClear != ClearMark.None;

    /// <summary>The latest <c>Clear</c> that the request knows of once these changes are saved.</summary>
    public ClearMark Mark => Clears ? _ownClear : basis;

    public void Set(string key, byte[] value) => _values[key] = [.. value];

    public void Remove(string key) => _values[key] = null;

    public void Clear()
    {
        _values.Clear();
        _ownClear = ClearMark.New();
    }

    /// <summary>
    /// Whether another request has cleared the session since this request read it. These changes then count as made before that
    /// <c>Clear</c>. A bare <c>Clear</c> is never overtaken: it is a sign-out, and must also end what was stored since.
    /// </summary>
    public bool IsOvertakenBy(byte[]? stored) =>
        _values.Count > 0 && ClearMark.Of(stored) is var mark && mark != ClearMark.None && mark != basis && mark != _ownClear;

    /// <summary>Returns the stored session with these changes, or unchanged if they are overtaken.</summary>
    /// <param name="stored">Null if the session has expired or was removed. Its earlier values then do not come back.</param>
    /// <param name="own">The session as the request sees it, whose id is kept if nothing is stored.</param>
    public byte[] ApplyTo(byte[]? stored, byte[]? own)
    {
        if (stored is not null && IsOvertakenBy(stored))
        {
            return stored;
        }

        var entry = new SessionEntry(stored ?? own);
        var session = new DistributedSession(
            entry,
            nameof(SessionChanges),
            TimeSpan.MaxValue,
            Timeout.InfiniteTimeSpan,
            static () => true,
            NullLoggerFactory.Instance,
            isNewSessionKey: true
        );

        // The entry is in memory, so loading and committing never wait. Unlike the first use, LoadAsync throws if the value is damaged.
        session.LoadAsync().GetAwaiter().GetResult();

        // The mark shows that an earlier attempt has stored this Clear already. What other requests have set since then stays.
        if (stored is null || (Clears && ClearMark.Of(stored) != _ownClear))
        {
            // The session is formatted only if it was modified, which clearing an empty session would not do.
            session.Set("", []);
            session.Clear();
        }

        foreach (var (key, value) in _values)
        {
            if (value is null)
            {
                session.Remove(key);
            }
            else
            {
                session.Set(key, value);
            }
        }

        session.CommitAsync().GetAwaiter().GetResult();
        return stored is not null && entry.Value == stored
            ? stored
            : (Clears || stored is null ? Mark : ClearMark.Of(stored)).AppendTo(entry.Value!);
    }
}
