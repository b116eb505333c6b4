using System.Runtime.CompilerServices;

namespace DistCache.Locks;

/// <summary>
/// Marks a call of <see cref="IDistCache.TryLockAsync"/> whose lock is going to renew itself, and so depends on a quorum. The mark flows
/// with the call, so it also passes an application's decorator.
/// </summary>
internal static class RenewingCall
{
    private static readonly AsyncLocal<StrongBox<bool>?> Current = new();

    /// <summary>False for work that the call has started and that outlives the call.</summary>
    public static bool IsRunning => Current.Value is { Value: true };

    public static async ValueTask<CacheLock?> TryLockAsync(
        IDistCache cache,
        string name,
        TimeSpan lease,
        TimeSpan waitAtMost,
        CancellationToken cancellationToken
    )
    {
        var isRunning = Current.Value = new StrongBox<bool>(true);
        try
        {
            return await cache.TryLockAsync(name, lease, waitAtMost, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            isRunning.Value = false;
        }
    }
}
