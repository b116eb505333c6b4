using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Hosting;

/// <summary>
/// Gives one node to all service providers that are built or copied from one call of <c>AddDistCache</c>. While a host exists, each new
/// provider shares the host's node. Before that, any provider may turn out to be the host's, whose settings must apply. So only providers
/// with equal settings share a node, and this class lets one of the nodes run.
/// </summary>
/// <param name="registrations">The collection on which <c>AddDistCache</c> was called.</param>
internal sealed class NodePlace(IServiceCollection registrations)
{
    private readonly Lock _lock = new();

    /// <summary>The nodes that a new provider may share: those that are neither disposed nor given up.</summary>
    private readonly List<SharedNode> _nodes = [];

    /// <summary>The nodes that a provider has joined since the application was built. Only these can be the host's.</summary>
    private readonly HashSet<NodeLife> _complete = [];

    private SharedNode? _ofHost;
    private NodeLife? _runner;
    private bool _hasHadHost;

    /// <summary>The node that gets the calls of the nodes that may not run. Null after the host was disposed.</summary>
    public NodeLife? Runner
    {
        get
        {
            lock (_lock)
            {
                return _ofHost?.Life ?? _runner;
            }
        }
    }

    /// <summary>A host builder has built the application, so no registration can follow.</summary>
    private bool IsBuilt => registrations.IsReadOnly;

    /// <summary>The host calls <see cref="NodeService.StartingAsync"/>, so a provider that skips that call is a copy.</summary>
    private bool ExpectsLifecycle =>
        IsBuilt
        && Has(static service => service.ServiceType == typeof(IHost))
        && Has(static service => service.ImplementationType == typeof(NodeService));

    /// <summary>Whether the application itself has made such a registration, and not only a copy of its container.</summary>
    public bool Has(Func<ServiceDescriptor, bool> matches) => registrations.Any(service => !service.IsKeyedService && matches(service));

    /// <summary>Adds a provider to the node that it must share. If there is no such node, takes <paramref name="created"/>.</summary>
    public SharedNode? Join(NodeShare share, NodeSettings settings, SharedNode? created)
    {
        lock (_lock)
        {
            var node = _ofHost ?? _nodes.Find(other => other.Settings.Matches(settings));
            if (node is null && created is not null)
            {
                _nodes.Add(node = created);
            }

            node?.AddLocked(share);
            if (node is not null && IsBuilt)
            {
                _complete.Add(node.Life);
            }

            return node;
        }
    }

    /// <summary>Called when a provider is disposed. True if it was the host's provider or the node's last provider.</summary>
    public bool Quit(NodeShare share, SharedNode node)
    {
        lock (_lock)
        {
            if (node.RemoveLocked(share) > 0 && !share.IsHost)
            {
                return false;
            }

            _ofHost = _ofHost == node ? null : _ofHost;
            _nodes.Remove(node);
            _complete.Remove(node.Life);
            return true;
        }
    }

    /// <summary>Called when a provider starts its hosted services. True if that makes it the host's provider.</summary>
    public bool TryHost(NodeShare share, SharedNode node, bool hasLifecycle)
    {
        lock (_lock)
        {
            if (_ofHost is not null || !_nodes.Contains(node) || (!hasLifecycle && ExpectsLifecycle))
            {
                return false;
            }

            (_ofHost, _hasHadHost) = (node, true);
            node.FollowLocked(share);
            return true;
        }
    }

    /// <summary>
    /// Called before a node starts. The host's node may always run. Before a host has started, the first node that is used may run, until
    /// a node with the complete registrations replaces a node with incomplete ones.
    /// </summary>
    /// <param name="node">The node that wants to start.</param>
    /// <param name="replaced">The node that must stop first.</param>
    public bool TryTake(NodeLife node, out NodeLife? replaced)
    {
        lock (_lock)
        {
            var isFirstChoice = _runner is null || (_complete.Contains(node) && !_complete.Contains(_runner));
            var mayRun = _runner == node || _ofHost?.Life == node || (isFirstChoice && !_hasHadHost);
            var earlier = replaced = mayRun && _runner != node ? _runner : null;
            _nodes.RemoveAll(other => other.Life == earlier);
            _runner = mayRun ? node : _runner;
            return mayRun;
        }
    }

    /// <summary>Called when the node has stopped or could not start.</summary>
    public void Leave(NodeLife node)
    {
        lock (_lock)
        {
            _runner = _runner == node ? null : _runner;
        }
    }
}
