using System.Runtime.CompilerServices;

namespace DistCache.Locks;

/// <summary>
/// Marks a call of <see cref="IDistCache.TryLockAsync"/> whose lock is going to renew itself, and so depends on a quorum. The mark flows
/// with the call, so it also passes an application's decorator.
/// </summary>
internal static class RenewingCall
{
    private static readonly AsyncLocal<StrongBox<CacheLockOptions?>?> Current = new();

    /// <summary>The options of the running call; null outside of one, and for work that outlives the call that has started it.</summary>
    public static CacheLockOptions? Options => Current.Value?.Value;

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
