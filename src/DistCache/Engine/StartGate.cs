using DistCache.Caches;
using DistCache.Diagnostics;

namespace DistCache.Engine;

/// <summary>
/// Makes calls of the cache wait until the node has joined. The first call starts the node. Reads wait too: writes have waited as well, so this node has no entries
/// yet.
/// </summary>
/// <param name="options">The options that define the result of a failed read and the join timeout.</param>
internal sealed class StartGate(DistCacheOptions options)
{
    /// <summary>
    /// How much longer than the join timeout a blocked caller waits. A start takes longer only while saved entries are read, or if no thread-pool thread is free to complete it.
    /// </summary>
    private static readonly TimeSpan Grace = TimeSpan.FromSeconds(30);

    private volatile Func<Task>? _join;
    private volatile bool _staysOpen;

    public bool IsOpen => _join is null || _staysOpen;

    /// <param name="join">Starts the node, unless it is starting already. Completes when the node has joined.</param>
    public void Close(Func<Task> join) => _join = join;

    public void Open() => _join = null;

    public void KeepOpen() => _staysOpen = true;

    /// <summary>Waits until the node has joined. False if it cannot start and <see cref="ReplicationOptions.OnReadFailure"/> turns failed reads into misses.</summary>
    /// <exception cref="DistCacheUnavailableException">The node cannot start, and failed reads throw.</exception>
    public bool WaitToRead() => IsOpen || Wait(isRead: true);

    /// <inheritdoc cref="WaitToRead"/>
    public ValueTask<bool> WaitToReadAsync(CancellationToken token) => IsOpen ? new(true) : new(WaitAsync(isRead: true, token));

    /// <summary>Waits until the node has joined.</summary>
    /// <exception cref="DistCacheUnavailableException">The node cannot start.</exception>
    public void WaitToWrite()
    {
        if (!IsOpen)
        {
            Wait(isRead: false);
        }
    }

    /// <inheritdoc cref="WaitToWrite"/>
    public ValueTask WaitToWriteAsync(CancellationToken token) => IsOpen ? default : new(WaitAsync(isRead: false, token));

    private bool Wait(bool isRead)
    {
        var joined = _join?.Invoke() ?? Task.CompletedTask;
        var failure = BlockingWait.Wait(joined, options.Cluster.JoinTimeout + Grace)
            ? joined.Exception?.InnerException
            : new TimeoutException(
                "the cluster still reads its saved entries, or no thread-pool thread was free to complete the start. Call the asynchronous methods, or raise ThreadPool.SetMinThreads."
            );
        return failure is null || Fail(isRead, failure);
    }

    private async Task<bool> WaitAsync(bool isRead, CancellationToken token)
    {
        var joined = _join?.Invoke() ?? Task.CompletedTask;
        await joined.WaitAsync(token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!joined.IsCompleted)
        {
            token.ThrowIfCancellationRequested();
        }

        return joined.Exception?.InnerException is not { } failure || Fail(isRead, failure);
    }

    private bool Fail(bool isRead, Exception failure)
    {
        if (isRead)
        {
            Metrics.ReadUnanswered();
        }

        return isRead && options.Replication.OnReadFailure == OnReadFailure.Miss && !CertainRead.IsRunning
            ? false
            : throw new DistCacheUnavailableException(
                $"The {(isRead ? "read was not answered" : "write was rejected")}, because the node cannot start: {failure.Message}",
                failure
            );
    }
}
