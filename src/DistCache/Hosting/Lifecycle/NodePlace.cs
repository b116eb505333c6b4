namespace DistCache.Hosting;

/// <summary>
/// Decides which service provider runs the node. All providers that are built from the same registrations share this object. When the host
/// starts, its provider runs the node; before that, the first provider whose cache is used.
/// </summary>
internal sealed class NodePlace
{
    private readonly Lock _lock = new();
    private NodeLife? _early;
    private bool _hasHost;

    /// <summary>Called at the first use of a cache before a host has started. False if another provider runs the node.</summary>
    public bool TryTake(NodeLife node)
    {
        lock (_lock)
        {
            _early ??= _hasHost ? null : node;
            return _early == node;
        }
    }

    /// <summary>Called when a host starts. Returns the node of another provider that must stop first, or null.</summary>
    public NodeLife? TakeForHost(NodeLife node)
    {
        lock (_lock)
        {
            var early = _early;
            (_early, _hasHost) = (null, true);
            return early == node ? null : early;
        }
    }

    /// <summary>Called when the node has stopped or could not start.</summary>
    public void Leave(NodeLife node)
    {
        lock (_lock)
        {
            if (_early == node)
            {
                _early = null;
            }
        }
    }
}
