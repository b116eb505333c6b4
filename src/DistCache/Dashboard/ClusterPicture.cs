using DistCache.Diagnostics;

namespace DistCache.Dashboard;

/// <summary>What the page draws. Each browser gets one every two seconds.</summary>
/// <param name="Cluster">The cluster's name.</param>
/// <param name="Node">The node that sees it so.</param>
/// <param name="Copies">How many members hold each entry.</param>
/// <param name="Members">All members.</param>
/// <param name="Events">What they have logged last, the newest first.</param>
internal sealed record ClusterPicture(string Cluster, string Node, int Copies, MemberPicture[] Members, IReadOnlyList<ClusterEvent> Events);

/// <summary>A member. Without a status it is gone, does not answer, or is of the first release.</summary>
internal sealed record MemberPicture(
    string Name,
    string Address,
    string Zone,
    string State,
    long Started,
    double Share,
    NodeStatus? Status
);

/// <summary>A line of a member's log.</summary>
internal sealed record ClusterEvent(string Node, DateTimeOffset At, bool IsWarning, string Text);
