using System.Diagnostics.CodeAnalysis;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Engine;

/// <summary>Tells the callers at the <see cref="StartGate"/> that the node is not going to start for them.</summary>
[SuppressMessage("Design", "CA1032:Implement standard exception constructors", Justification = "Only NodeLife creates it.")]
internal sealed class NodeEndedException(string message, Exception? cause = null) : InvalidOperationException(message, cause)
{
    /// <summary>The cache of the node that runs instead; null if there is none.</summary>
    public IDistributedCache? Successor { get; init; }
}
