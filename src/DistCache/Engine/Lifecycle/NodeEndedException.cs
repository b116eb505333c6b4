using System.Diagnostics.CodeAnalysis;

namespace DistCache.Engine;

/// <summary>Tells the callers at the <see cref="StartGate"/> that the node is not going to start for them.</summary>
[SuppressMessage("Design", "CA1032:Implement standard exception constructors", Justification = "Only NodeLife creates it.")]
internal sealed class NodeEndedException(string message, Exception? cause = null) : InvalidOperationException(message, cause);
