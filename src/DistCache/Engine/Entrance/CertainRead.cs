namespace DistCache.Engine;

/// <summary>
/// Marks a read on which an atomic operation depends. If no owner answers, the read throws regardless of
/// <see cref="ReplicationOptions.OnReadFailure"/>: "unanswered" must not be taken for "absent". The mark flows with the call, so it also
/// passes an application's wrapper around the cache.
/// </summary>
internal sealed class CertainRead : IDisposable
{
    private static readonly AsyncLocal<CertainRead?> Current = new();

    private readonly bool _refusesDoubtfulMiss;
    private volatile bool _isOver;

    private CertainRead(bool refusesDoubtfulMiss) => _refusesDoubtfulMiss = refusesDoubtfulMiss;

    /// <summary>
    /// Whether the calling code runs inside such a read. False for work that the read has started and that outlives the read.
    /// </summary>
    public static bool IsRunning => Current.Value is { _isOver: false };

    /// <summary>
    /// The running read also throws instead of a miss while silent members or saved files may hold the entry. Its caller would write a new
    /// value, which replaces that entry when it returns.
    /// </summary>
    public static bool RefusesDoubtfulMiss => Current.Value is { _isOver: false, _refusesDoubtfulMiss: true };

    /// <summary>Marks the reads of the calling method until the result is disposed.</summary>
    public static CertainRead Begin(bool refusesDoubtfulMiss = false) =>
        Current.Value = new CertainRead(refusesDoubtfulMiss || RefusesDoubtfulMiss);

    public static async ValueTask<T> RunAsync<T>(Func<ValueTask<T>> read)
    {
        using var mark = Begin();
        return await read().ConfigureAwait(false);
    }

    public void Dispose() => _isOver = true;
}
