using DistCache.Sources;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Finishes the database writes that dead nodes began, and waits for this node's database writes before the node leaves. The service also
/// runs in a process without sources, to log the names of sources that the process lacks.
/// </summary>
internal sealed class SourceService : IHostedLifecycleService, IDisposable
{
    private readonly HostOptions _host;
    private readonly bool _isNeeded;
    private readonly SourceRecovery _recovery;
    private readonly ISource[] _ownSources;
    private readonly NodeShare _share;
    private readonly Node _node;
    private bool _hasLifecycle;

    public SourceService(IEnumerable<ISource> sources, NodeShare share, Node node, IOptions<HostOptions> host)
    {
        _share = share;
        _ownSources =
        [
            .. sources.Where(source =>
                share.Tenant is null
                && !share.Inherits(service => (service.ImplementationInstance as SourceRegistration)?.Name == source.Name)
            ),
        ];
        (_node, _host, _isNeeded) = (node, host.Value, node.HasStart || sources.Any());
        _recovery = new SourceRecovery(
            sources.Union(TenantSources.Of(share.Shared)),
            node.Caches.AbandonedWrites,
            TimeProvider.System,
            node.Logger
        );
    }

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        _hasLifecycle = true;
        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => _hasLifecycle ? Task.CompletedTask : StartedAsync(cancellationToken);

    public Task StartedAsync(CancellationToken cancellationToken)
    {
        if (_isNeeded && _share.TryHost())
        {
            _recovery.Start();
        }

        return Task.CompletedTask;
    }

    public Task StoppingAsync(CancellationToken cancellationToken)
    {
        if (!_share.IsHost)
        {
            return SaveOwnSourcesAsync(cancellationToken);
        }

        _node.NoteStop();
        return _recovery.StopAsync(_host.ShutdownTimeout, cancellationToken);
    }

    public Task StopAsync(CancellationToken cancellationToken) =>
        _hasLifecycle ? _recovery.SaveIfNobodyStaysAsync(_host.ShutdownTimeout, cancellationToken) : Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <summary>A host may be disposed without a stop, and may be stopped after that.</summary>
    public void Dispose() => _recovery.Dispose();

    /// <summary>A copy of the host's container stops only the sources that it has added itself. The others go on running.</summary>
    private async Task SaveOwnSourcesAsync(CancellationToken cancellationToken)
    {
        using var own = new SourceRecovery(_ownSources, _node.Caches.AbandonedWrites, TimeProvider.System, _node.Logger);
        await own.StopAsync(_host.ShutdownTimeout, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Saves at the stop of a host that only supports <see cref="IHostedService"/>.</summary>
    internal sealed class WebHostStop(SourceService sources) : IHostedService
    {
        public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) =>
            sources._hasLifecycle ? Task.CompletedTask : sources.StoppingAsync(cancellationToken);
    }
}
