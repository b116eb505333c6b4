namespace DistCache.Routing;

/// <summary>
/// A stretch of time in which no other node can have led this node's slots unnoticed. A new epoch begins with each import: when the slot
/// map changes, when a member returns, and after a pause of this node. Leases and similar knowledge are valid in one epoch only. Epochs are
/// compared by reference.
/// </summary>
internal sealed class RoutingEpoch;
