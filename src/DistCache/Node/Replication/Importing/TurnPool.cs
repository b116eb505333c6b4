namespace DistCache.Replication;

/// <summary>
/// Lets a limited number of asynchronous steps run at once, and begins them in the order of their calls. Unlike with a
/// <see cref="SemaphoreSlim"/>, the next step continues on the thread that ends a turn, as the simulation requires. Thread-safe.
/// </summary>
internal sealed class TurnPool(int size)
{
    private readonly Lock _lock = new();
    private readonly Queue<TaskCompletionSource> _waiting = new();
    private int _running;

    public async Task<T> RunAsync<T>(Func<Task<T>> step)
    {
        await TakeTurnAsync().ConfigureAwait(false);
        try
        {
            return await step().ConfigureAwait(false);
        }
        finally
        {
            PassTurnOn()?.SetResult();
        }
    }

    private Task TakeTurnAsync()
    {
        lock (_lock)
        {
            if (_running < size)
            {
                _running++;
                return Task.CompletedTask;
            }

            var turn = new TaskCompletionSource();
            _waiting.Enqueue(turn);
            return turn.Task;
        }
    }

    private TaskCompletionSource? PassTurnOn()
    {
        lock (_lock)
        {
            _running -= _waiting.TryDequeue(out var next) ? 0 : 1;
            return next;
        }
    }
}
