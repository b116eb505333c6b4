namespace DistCache.Integrations.Tests;

internal static class Calls
{
    /// <summary>A name or a key that no other test uses.</summary>
    public static string NewName() => Guid.NewGuid().ToString("N");

    /// <summary>Runs blocking code as on a UI thread: on its own thread, with a context that runs nothing while the thread waits.</summary>
    public static Task<T> BlockAsync<T>(Func<T> call) =>
        Task
            .Factory.StartNew(
                () =>
                {
                    SynchronizationContext.SetSynchronizationContext(new BlockedContext());
                    return call();
                },
                CancellationToken.None,
                TaskCreationOptions.LongRunning | TaskCreationOptions.RunContinuationsAsynchronously,
                TaskScheduler.Default
            )
            .WaitAsync(Wait.DefaultTimeout);

    private sealed class BlockedContext : SynchronizationContext
    {
        public override void Post(SendOrPostCallback callback, object? state) { }
    }
}
