namespace DistCache.Engine;

/// <summary>
/// Marks a read on which a change depends. If no owner answers, it throws whatever <see cref="ReplicationOptions.OnReadFailure"/> says:
/// "unanswered" must not be taken for "absent". The mark flows with the call, so it also passes an application's wrapper around the cache.
/// </summary>
internal sealed class CertainRead
{
    private static readonly AsyncLocal<CertainRead?> Current = new();

    private volatile bool _isOver;

    /// <summary>The present code runs for such a read. Work that the read has started and that outlives it does not.</summary>
    public static bool IsRunning => Current.Value is { _isOver: false };

    public static async ValueTask<T> RunAsync<T>(Func<ValueTask<T>> read)
    {
        var mark = Current.Value = new CertainRead();
        try
        {
            return await read().ConfigureAwait(false);
        }
        finally
        {
            mark._isOver = true;
        }
    }
}
