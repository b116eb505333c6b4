using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>
/// Collects the IDs that the factories of single keys ask for, and runs the application's factory for one chunk at a time. It never waits
/// without a limit for a key that another call loads, so overlapping batches cannot deadlock.
/// </summary>
internal sealed class BatchLoader<TId, T>(Func<IReadOnlyList<TId>, CancellationToken, Task<Dictionary<TId, T>>> factory)
    where TId : notnull
{
    private readonly ExecutionContext? _caller = ExecutionContext.Capture();
    private readonly Lock _lock = new();
    private readonly List<Request> _queue = [];
    private Task _lastRun = Task.CompletedTask;
    private bool _isRunning;
    private volatile bool _isStopped;

    public BatchTurns Turns { get; } = new();

    /// <summary>Starts no further run. The call has failed, so its caller may be using the services of the factory again.</summary>
    public void Stop() => _isStopped = true;

    /// <summary>The factory of one key.</summary>
    /// <exception cref="NotLoadedException">The application's factory has omitted the ID, or the loader is stopped.</exception>
    public async ValueTask<T> LoadAsync(TId id, BatchKey key, CancellationToken cancellationToken)
    {
        var request = new Request(
            id,
            key.Window,
            FactoryRun.Current is { IsRefresh: true } ? null : key.Gathered,
            FactoryRun.Current,
            cancellationToken
        );
        bool wasRunning;
        lock (_lock)
        {
            _queue.Add(request);
            (wasRunning, _isRunning) = (_isRunning, true);
        }

        key.Resolve();
        if (!wasRunning)
        {
            RunAsync(request).Forget();
        }

        using var leaving = cancellationToken.OnCancel(() => request.Result.TrySetCanceled(cancellationToken));
        return await request.Result.Task.ConfigureAwait(false);
    }

    private async Task RunAsync(Request? first)
    {
        while (first is not null)
        {
            await first.Window.GatherAsync(first.Gathered).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

            // The application's factory may block, so it must not run inside the lookup of the last key.
            await first.Window.Time.Yield();
            var chunk = TakeChunk();
            try
            {
                await LoadChunkAsync(chunk).ConfigureAwait(false);
            }
            catch (Exception exception)
            {
                Array.ForEach(chunk, request => request.Result.TrySetException(exception));
            }

            lock (_lock)
            {
                first = _queue.FirstOrDefault();
                _isRunning = first is not null;
            }
        }
    }

    private Request[] TakeChunk()
    {
        lock (_lock)
        {
            _queue.RemoveAll(static request => request.Token.IsCancellationRequested);
            Request[] chunk = [.. _queue.Take(BatchWindow.MaximumKeys)];
            _queue.RemoveRange(0, chunk.Length);
            return chunk;
        }
    }

    private async Task LoadChunkAsync(Request[] chunk)
    {
        var objects = _isStopped || chunk.Length == 0 ? null : await RunFactoryAsync(chunk).ConfigureAwait(false);
        foreach (var request in chunk)
        {
            if (objects is not null && objects.TryGetValue(request.Id, out var value))
            {
                request.Result.TrySetResult(value);
            }
            else
            {
                request.Result.TrySetException(objects is null ? NotLoadedException.Skipped() : NotLoadedException.Missing());
            }
        }
    }

    /// <summary>Runs in the caller's context and inside the factories of all keys. Its token is cancelled when all of theirs are.</summary>
    private async Task<Dictionary<TId, T>> RunFactoryAsync(Request[] chunk)
    {
        if (_caller is not null)
        {
            ExecutionContext.Restore(_caller);
        }

        BatchKey.Current = null;
        using var turn = await Turns.TakeAsync().ConfigureAwait(false);
        turn.Enter();
        var (abandoned, waiting) = (new CancellationTokenSource(), chunk.Length);
        var registrations = Array.ConvertAll(chunk, request => request.Token.OnCancel(Leave));
        var runs = Array.ConvertAll(chunk, static request => request.Flight is null ? null : FactoryRun.Begin(request.Flight));
        try
        {
            TId[] ids = [.. chunk.Select(static request => request.Id).Distinct()];
            var load = new Factory<Dictionary<TId, T>>(token => RunAloneAsync(ids, token), Revise: null);
            return await (
                chunk[0].Window.Store is { } store ? load.RunAsync(store, abandoned.Token) : load.Make(abandoned.Token)
            ).ConfigureAwait(false)
                ?? throw new InvalidOperationException(
                    "The factory of GetOrCreateManyAsync has returned null. Return an empty dictionary if no ID exists."
                );
        }
        finally
        {
            Array.ForEach(runs, static run => run?.Dispose());
            Array.ForEach(registrations, static registration => registration.Unregister());
        }

        void Leave()
        {
            if (Interlocked.Decrement(ref waiting) == 0)
            {
                abandoned.Cancel();
            }
        }
    }

    /// <summary>Waits for the previous run, which may have ignored its timeout.</summary>
    private async ValueTask<Dictionary<TId, T>> RunAloneAsync(TId[] ids, CancellationToken cancellationToken)
    {
        var run = new TaskCompletionSource();
        try
        {
            await Interlocked.Exchange(ref _lastRun, run.Task).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            return _isStopped ? throw NotLoadedException.Skipped() : await factory(ids, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            run.SetResult();
        }
    }

    private sealed record Request(TId Id, BatchWindow Window, Task? Gathered, Flight? Flight, CancellationToken Token)
    {
        public TaskCompletionSource<T> Result { get; } = new();
    }
}
