using DistCache.Protocol;

namespace DistCache.Persistence;

/// <summary>What a starting node does with its files.</summary>
/// <param name="Counts">Whether they count; null while that is open.</param>
/// <param name="Reason">Why they do not.</param>
internal readonly record struct RestartDecision(bool? Counts, string Reason = "");

/// <summary>
/// Decides when the files of a node count: only while the whole cluster starts. Otherwise entries could return that were removed while this node was down:
/// <list type="number">
/// <item>A node is killed, and the others forget it.</item>
/// <item>Entries that it had are removed. A minute later no node remembers these removals.</item>
/// <item>The node starts again and reads its files.</item>
/// </list>
/// So members without files count as missing: they may have gone on after this node, and nothing tells what they removed.
/// </summary>
internal static class RestartRule
{
    /// <summary>Files that end so much earlier than the latest ones do not count. A removal is remembered for ten seconds longer than that.</summary>
    public static readonly TimeSpan MaximumLag = TimeSpan.FromSeconds(50);

    /// <param name="self">This node's present name.</param>
    /// <param name="own">What this node would answer.</param>
    /// <param name="others">The live members; without a reply if they have not answered yet.</param>
    /// <param name="isTimeUp">Members that are missing are not waited for any longer.</param>
    public static RestartDecision Decide(
        NodeName self,
        StartStateReply own,
        IReadOnlyList<(NodeName Name, StartStateReply? State)> others,
        bool isTimeUp
    )
    {
        if (others.FirstOrDefault(static other => other.State?.Phase == StartPhase.Finished) is { State: not null } running)
        {
            return new RestartDecision(false, $"{running.Name} is running already and has the present entries");
        }

        var starting = others
            .Where(static other => other.State is not null)
            .Select(static other => (other.Name, State: other.State!))
            .Prepend((Name: self, State: own))
            .ToArray();
        HashSet<NodeName> present = [.. starting.SelectMany(static member => new[] { member.Name, member.State.SavedName })];
        HashSet<NodeName> withFiles =
        [
            .. starting
                .Where(static member => member.State.SavedMembers.Count > 0)
                .SelectMany(static member => new[] { member.Name, member.State.SavedName }),
        ];
        StartStateReply[] files = [.. starting.Select(static member => member.State).Where(static state => state.SavedMembers.Count > 0)];

        // Also of a member that starts empty: it has removed entries until then.
        var latest = files.MinBy(static file => file.AgeMilliseconds)!;
        files = [.. files.Where(static file => file.Phase != StartPhase.Empty)];
        StartStateReply[] recent = [.. files.Where(file => file.AgeMilliseconds - latest.AgeMilliseconds < MaximumLag.TotalMilliseconds)];

        var isComplete =
            others.All(static other => other.State is { IsChecking: false }) && recent.All(file => file.SavedMembers.All(present.Contains));

        // Another member has decided without the missing ones: so does this node, or its entries would come too late.
        if (!isComplete && !isTimeUp && !files.Any(static file => file.Phase is StartPhase.Reading or StartPhase.Read))
        {
            return default;
        }

        var count = own.SavedMembers.Count(withFiles.Contains);
        if (2 * count <= own.SavedMembers.Count)
        {
            return new RestartDecision(
                false,
                $"of the {own.SavedMembers.Count} members that were alive at last only {count} {(count == 1 ? "is" : "are")} starting with files: {string.Join(", ", own.SavedMembers)}. Start all nodes at once, each with Persistence.Folder, or raise Cluster.JoinTimeout"
            );
        }

        if (!recent.Contains(own))
        {
            return new RestartDecision(
                false,
                $"they end {TimeSpan.FromMilliseconds(own.AgeMilliseconds - latest.AgeMilliseconds)} before those of {latest.SavedName}, so removals may be missing"
            );
        }

        // After a partition each side names its own members. As in a running cluster, the larger side stays.
        var side = recent.OrderByDescending(static file => file.SavedMembers.Count).ThenBy(static file => file.SavedMembers.Min()).First();
        return side.SavedMembers.Contains(own.SavedName)
            ? new RestartDecision(true)
            : new RestartDecision(
                false,
                $"this node was partitioned from a larger part of the cluster: {string.Join(", ", side.SavedMembers)}"
            );
    }
}
