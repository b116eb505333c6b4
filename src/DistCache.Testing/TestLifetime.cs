using Microsoft.Extensions.Hosting;

namespace DistCache.Testing;

/// <summary>Replaces the console lifetime of a host, which would take Ctrl+C and SIGTERM away from the test runner.</summary>
internal sealed class TestLifetime : IHostLifetime
{
    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}
