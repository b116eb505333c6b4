using DistCache.Caches;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Hosting;

/// <summary>
/// One service provider's share in a node. A provider disposes each disposable service that it has resolved. So this is the only
/// disposable service that leads to the node: <see cref="Node"/>, <see cref="NodeLife"/> and the caches must not be disposable.
/// </summary>
internal sealed class NodeShare : INodeShare, IAsyncDisposable, IDisposable
{
    private readonly NodePlace _place;
    private volatile bool _isHost;
    private bool _isDisposed;

    /// <param name="services">The provider.</param>
    /// <param name="settings">The provider's settings.</param>
    /// <param name="createNode">Called only if there is no node to share.</param>
    public NodeShare(IServiceProvider services, NodeSettings settings, Func<Node> createNode)
    {
        (Services, _place) = (services, services.GetRequiredService<NodePlace>());
        Scopes = services.GetRequiredService<IServiceScopeFactory>();
        Logger = (services.GetService<ILoggerFactory>() ?? NullLoggerFactory.Instance).CreateLogger("DistCache");
        Shared = _place.Join(this, settings, created: null) ?? JoinNew(createNode(), settings);
        Shared.WarnIfIgnored(settings);
    }

    public IServiceProvider Services { get; }

    public IServiceScopeFactory Scopes { get; }

    public ILogger Logger { get; }

    public SharedNode Shared { get; }

    /// <summary>This provider's hosted services start and stop the node.</summary>
    public bool IsHost => _isHost;

    /// <summary>Called by each hosted service at its start. False in a copy of the host's container.</summary>
    /// <param name="hasLifecycle">The caller is in <c>StartingAsync</c>, or has been.</param>
    public bool TryHost(bool hasLifecycle)
    {
        if (!_isHost && _place.TryHost(this, Shared, hasLifecycle))
        {
            _isHost = true;
        }

        return _isHost;
    }

    /// <inheritdoc cref="NodePlace.Has"/>
    public bool Inherits(Func<ServiceDescriptor, bool> matches) => _place.Has(matches);

    public bool Runs(Func<IServiceProvider, object> factory) => _isHost || !Inherits(service => service.ImplementationFactory == factory);

    public T GetPart<T>(Func<T> create, Action<T> close)
        where T : class => Shared.GetPart(typeof(T), () =>
        {
            var part = create();
            Shared.CloseWithNode(() => close(part));
            return part;
        });

    public async ValueTask DisposeAsync()
    {
        if (!Interlocked.Exchange(ref _isDisposed, true) && _place.Quit(this, Shared))
        {
            await Shared.EndAsync().ConfigureAwait(false);
        }
    }

    /// <summary>A host stops before its provider is disposed synchronously, so this normally does not block.</summary>
    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();

    /// <summary>A node is created without a lock, because it calls the logger. Another provider may have been faster.</summary>
    private SharedNode JoinNew(Node node, NodeSettings settings)
    {
        var created = new SharedNode(node, settings, _place, this);
        var joined = _place.Join(this, settings, created)!;
        if (joined != created)
        {
            node.Dispose();
        }

        return joined;
    }
}
