using DistCache.Guarding;

namespace DistCache.Protocol;

/// <summary>Lets asynchronous steps run one after another, in the order of their calls.</summary>
/// <param name="options">By default the next step continues on the thread that ends a turn, as the simulation requires.</param>
internal sealed class TurnQueue(TaskCreationOptions options = TaskCreationOptions.None)
{
    private Task _lastEnded = Task.CompletedTask;

    /// <summary>Whether all turns have ended.</summary>
    public bool IsEmpty => Volatile.Read(ref _lastEnded).IsCompleted;

    /// <summary>Runs a step after all earlier turns have ended. A step that fails does not stop the later steps.</summary>
    public async Task<T> RunAsync<T>(Func<Task<T>> step)
    {
        using var turn = Join();
        await turn.Reached.ConfigureAwait(false);
        return await step().ConfigureAwait(false);
    }

    /// <summary>Takes the last place in the queue. The caller awaits <see cref="Turn.Reached"/>, and must dispose the turn once.</summary>
    public Turn Join()
    {
        var ended = new TaskCompletionSource(options);
        return new Turn(Interlocked.Exchange(ref _lastEnded, ended.Task), ended);
    }

    /// <summary>A place in the queue. The default value is for a caller that has skipped the queue, and may only be disposed.</summary>
    public readonly struct Turn(Task reached, TaskCompletionSource? ended) : IDisposable
    {
        /// <summary>Completes when all earlier turns have ended. It never fails.</summary>
        public Task Reached => reached;

        /// <summary>Ends the turn. If the caller gives up before its turn, the later turns still wait for the earlier turns.</summary>
        public void Dispose()
        {
            if (ended is null)
            {
                return;
            }

            if (reached.IsCompleted)
            {
                ended.SetResult();
            }
            else
            {
                EndWhenReachedAsync().Forget();
            }
        }

        private async Task EndWhenReachedAsync()
        {
            await reached.ConfigureAwait(false);
            ended!.SetResult();
        }
    }
}
