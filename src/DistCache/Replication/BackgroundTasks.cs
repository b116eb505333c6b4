using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Replication;

/// <summary>Repeats the background tasks of the replication until the node stops.</summary>
internal sealed class BackgroundTasks(TimeProvider time, ILogger logger)
{
    private readonly CancellationTokenSource _stopping = new();

    /// <summary>Cancelled when the node stops.</summary>
    public CancellationToken Stopping => _stopping.Token;

    public void Stop() => _stopping.Cancel();

    /// <summary>Repeats a round that does not wait. It runs on the thread of the timer, which <paramref name="timers"/> makes if given.</summary>
    public void Repeat(string part, TimeSpan interval, Action round, TimeProvider? timers = null) =>
        _ = RepeatAsync(part, interval, async () => round(), isDone: null, timers);

    /// <summary>
    /// Runs one round after each interval, never two at once. A failed round is counted, and logged unless the round before failed in the
    /// same way; the next one still runs. Ends when the node stops, or when <paramref name="isDone"/> returns true after a round.
    /// </summary>
    public Task RepeatAsync(string part, TimeSpan interval, Func<Task> round, Func<bool>? isDone = null, TimeProvider? timers = null)
    {
        // The rounds do not belong to the caller that happens to start them: do not pass on its execution context.
        using (ExecutionContext.SuppressFlow())
        {
            return RunAsync(part, interval, round, isDone, timers ?? time);
        }
    }

    private async Task RunAsync(string part, TimeSpan interval, Func<Task> round, Func<bool>? isDone, TimeProvider timers)
    {
        using var timer = new PeriodicTimer(interval, timers);
        using var stop = Stopping.Register(timer.Dispose);
        string? lastFailure = null;

        // The garbage collector ends the timer too, when nothing refers to its clock any more.
        for (var isOver = false; !isOver && await timer.WaitForNextTickAsync().ConfigureAwait(false);)
        {
            try
            {
                await round().ConfigureAwait(false);
                isOver = isDone?.Invoke() ?? false;
                lastFailure = null;
            }
            catch (OperationCanceledException)
            {
                // The node stops. A graceful stop has waited for the hand-off before.
            }
            catch (Exception exception)
            {
                Metrics.BackgroundFailed(part);
                if (lastFailure != exception.Message)
                {
                    lastFailure = exception.Message;
                    Log.BackgroundFailed(logger, part, exception);
                }
            }
        }
    }
}
