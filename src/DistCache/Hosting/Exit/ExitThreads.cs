using DistCache.Guarding;
using DistCache.Persistence;

namespace DistCache.Hosting;

/// <summary>Starts the steps of an exit away from the exiting thread, and reports their failures.</summary>
internal static class ExitThreads
{
    public static Task RunInPool(Func<Task> step) => Observe(Task.Run(step));

    /// <summary>Begins an async method on a thread of its own, which also runs while the thread pool is blocked.</summary>
    public static Task RunApart(Func<Task> step)
    {
        var started = new TaskCompletionSource<Task>();
        Guard.StartThread("DistCache exit", () =>
        {
            FolderDisk.BlockThisThread();
            started.SetResult(step());
        });
        return Observe(started.Task.Unwrap());
    }

    private static Task Observe(Task step)
    {
        step.Forget();
        return step;
    }
}
