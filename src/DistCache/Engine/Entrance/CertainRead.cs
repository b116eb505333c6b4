namespace DistCache.Engine;

/// <summary>
/// Marks a read on which an atomic operation depends. If no owner answers, the read throws regardless of
/// <see cref="ReplicationOptions.OnReadFailure"/>: "unanswered" must not be taken for "absent". The mark flows with the call, so it also
/// passes an application's wrapper around the cache.
/// </summary>
internal sealed class CertainRead
{
    private static readonly AsyncLocal<CertainRead?> Current = new();

    private volatile bool _isOver;

    /// <summary>
    /// Whether the calling code runs inside such a read. False for work that the read has started and that outlives the read.
    /// </summary>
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
