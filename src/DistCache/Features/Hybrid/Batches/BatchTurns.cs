namespace DistCache.Hybrid;

/// <summary>
/// Runs the application's code of one <c>GetOrCreateManyAsync</c> one piece at a time: the factory, and the getters of each result. Those
/// getters may load lazily from the factory's <c>DbContext</c>.
/// </summary>
internal sealed class BatchTurns
{
    private static readonly AsyncLocal<Turn?> Running = new();

    private Task _last = Task.CompletedTask;

    /// <summary>The turn in which the current code runs; null for none.</summary>
    public static Turn? Current => Running.Value;

    public async ValueTask<Turn> TakeAsync() => new(this, await QueueAsync().ConfigureAwait(false));

    private async ValueTask<TaskCompletionSource> QueueAsync()
    {
        var end = new TaskCompletionSource();
        await Interlocked.Exchange(ref _last, end.Task).ConfigureAwait(false);
        return end;
    }

    /// <summary>Lasts until it is disposed.</summary>
    public sealed class Turn(BatchTurns turns, TaskCompletionSource first) : IDisposable
    {
        private TaskCompletionSource? _end = first;
        private volatile bool _isOver;

        /// <summary>Marks all code that the calling method runs from now on as running in this turn.</summary>
        public void Enter() => Running.Value = this;

        /// <summary>
        /// Lets others run while this code waits for a factory, whose result may be in the queue. False if they run already.
        /// </summary>
        public bool TrySuspend() => Interlocked.Exchange(ref _end, null)?.TrySetResult() == true;

        public async ValueTask ResumeAsync()
        {
            Interlocked.Exchange(ref _end, await turns.QueueAsync().ConfigureAwait(false));
            if (_isOver)
            {
                TrySuspend();
            }
        }

        public void Dispose()
        {
            _isOver = true;
            TrySuspend();
        }
    }
}
