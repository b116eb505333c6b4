using System.Runtime.CompilerServices;

namespace DistCache.Locks;

/// <summary>
/// Marks a call of <see cref="IDistCache.TryLockAsync"/> whose lock is going to renew itself, and so depends on a quorum. The mark flows
/// with the call, so it also passes an application's decorator.
/// </summary>
internal static class RenewingCall
{
    private static readonly AsyncLocal<StrongBox<CacheLockOptions?>?> Current = new();

    /// <summary>
    /// The options of the marked call, if a call that reaches the node with this lease is that call; otherwise null. A decorator may take
    /// locks of its own under the same mark, and may change the lock's name. So the lease tells the calls apart: the decorator's own locks
    /// hardly have the same one. Work that outlives the marked call is never recognized.
    /// </summary>
    public static CacheLockOptions? Recognize(TimeSpan lease) =>
        Current.Value?.Value is { } marked && marked.Lease == lease ? marked : null;

    /// <summary>Takes the lock's entry. <paramref name="waitAtMost"/> is what is left of the wait in the options.</summary>
    public static async ValueTask<CacheLock?> TryLockAsync(
        IDistCache cache,
        string name,
        CacheLockOptions options,
        TimeSpan waitAtMost,
        CancellationToken cancellationToken
    )
    {
        var mark = Current.Value = new StrongBox<CacheLockOptions?>(options);
        try
        {
            return await cache.TryLockAsync(name, options.Lease, waitAtMost, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            mark.Value = null;
        }
    }
}
