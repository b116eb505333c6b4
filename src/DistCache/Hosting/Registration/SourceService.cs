using DistCache.Diagnostics;
using DistCache.Sources;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Finishes the writes to databases that dead nodes began, and waits for those of this node before it leaves. It also runs in a process without sources, to name
/// those that are missing.
/// </summary>
internal sealed class SourceService : IHostedLifecycleService, IDisposable
{
    private readonly ISource[] _sources;
    private readonly AbandonedWrites _abandoned;
    private readonly HostOptions _host;
    private readonly ILogger _logger;
    private readonly bool _isNeeded;
    private readonly SourceRecovery _recovery;
    private readonly Node _node;
    private readonly CancellationTokenSource _stopping = new();
    private Task _loop = Task.CompletedTask;
    private bool _hasLifecycle;

    public SourceService(IEnumerable<ISource> sources, Node node, IOptions<HostOptions> host)
    {
        (_node, _abandoned, _host) = (node, node.AbandonedWrites, host.Value);
        _sources = [.. sources];
        (_logger, _isNeeded) = (node.Logger, node.HasPort || _sources.Length > 0);
        _recovery = new SourceRecovery(_sources, _abandoned, TimeProvider.System, _logger);
    }

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        _hasLifecycle = true;
        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => _hasLifecycle ? Task.CompletedTask : StartedAsync(cancellationToken);

    public Task StartedAsync(CancellationToken cancellationToken)
    {
        _loop = _isNeeded ? Task.Run(() => _recovery.RunAsync(_stopping.Token), CancellationToken.None) : _loop;
        return Task.CompletedTask;
    }

    public async Task StoppingAsync(CancellationToken cancellationToken)
    {
        _node.NoteStop();
        await _stopping.CancelAsync().ConfigureAwait(false);
        if (_sources.Length == 0)
        {
            return;
        }

        await _loop.ConfigureAwait(false);
        _recovery.BeginStop();
        using var ending = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        if (_host.ShutdownTimeout != Timeout.InfiniteTimeSpan)
        {
            // The node needs the rest to hand over its entries, unless it is the last one.
            ending.CancelAfter(_host.ShutdownTimeout * (_abandoned.IsLast ? 0.75 : 0.25));
        }

        try
        {
            await Task.WhenAll(_sources.Select(source => source.Writer.Unfinished.FinishAllAsync(ending.Token))).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            foreach (var source in _sources.Where(static source => source.Writer.Count > 0))
            {
                Log.SourceLeftUnfinished(_logger, source.Writer.Count, source.Name);
            }
        }
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <summary>A host may be disposed without a stop, and may be stopped after that.</summary>
    public void Dispose() => _stopping.Cancel();

    /// <summary>Saves at the stop of a host that only supports <see cref="IHostedService"/>.</summary>
    internal sealed class WebHostStop(SourceService sources) : IHostedService
    {
        public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) =>
            sources._hasLifecycle ? Task.CompletedTask : sources.StoppingAsync(cancellationToken);
    }
}
