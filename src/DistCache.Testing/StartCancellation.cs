using DistCache.Guarding;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Testing;

/// <summary>
/// Cancels the start of a host that takes no cancellation token, such as that of a <c>WebApplicationFactory</c>. A host creates all hosted
/// services before it starts the first one, and it cancels their start when the application is asked to stop.
/// </summary>
internal sealed class StartCancellation(IHostApplicationLifetime lifetime, CancellationToken token) : IHostedService, IDisposable
{
    private readonly CancellationTokenRegistration _registration = token.OnCancel(lifetime.StopApplication);

    public static void Add(IServiceCollection services, CancellationToken token) =>
        services.AddHostedService(provider => new StartCancellation(provider.GetRequiredService<IHostApplicationLifetime>(), token));

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    // Dispose would wait for a running callback, and that callback may be the one that stops and disposes the host.
    public void Dispose() => _registration.Unregister();
}
