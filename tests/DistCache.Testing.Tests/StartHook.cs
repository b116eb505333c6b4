namespace DistCache.Testing.Tests;

/// <summary>A service of an application. It runs a test's code when the node has joined, and shows whether its host was disposed.</summary>
internal sealed class StartHook(Func<CancellationToken, Task> start) : IHostedService, IDisposable
{
    private volatile bool _isDisposed;

    public bool IsDisposed => _isDisposed;

    public static void Add(IServiceCollection services, List<StartHook> hooks, Func<CancellationToken, Task> start)
    {
        var hook = new StartHook(start);
        hooks.Add(hook);

        // A container disposes only what a factory has returned.
        services.AddHostedService(_ => hook);
    }

    public Task StartAsync(CancellationToken cancellationToken) => start(cancellationToken);

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _isDisposed = true;
}
