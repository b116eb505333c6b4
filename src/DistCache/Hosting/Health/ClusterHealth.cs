using DistCache.Engine;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Hosting;

/// <summary>Finds what a node that has joined lacks from the other members, for the <see cref="NodeHealthCheck"/>.</summary>
internal sealed class ClusterHealth(
    NodeContext node,
    MembershipLink membership,
    RestartPart restart,
    IPeerTransport transport,
    DistCacheOptions options
)
{
    private bool HasSeeds => options.Cluster.Seeds.Count > 0 || options.Cluster.SeedFinder is not null;

    /// <summary>Describes the most important problem; null if there is none.</summary>
    /// <param name="aliveMembers">The number of servers and clients that are alive.</param>
    /// <param name="importingSlots">The number of slots that this node is still importing.</param>
    public string? FindProblem(int aliveMembers, int importingSlots)
    {
        var routing = node.Routing.Current;
        if ((ClientLog.FindProblem(routing, membership) ?? FindWaitForFiles()) is { } lack)
        {
            return lack;
        }

        var servers = routing.View.Servers.Count(static server => server.State == MemberState.Alive);
        var isOnlyServer = servers == 1 && !routing.IsClient;
        var kind = aliveMembers == servers ? "member" : "server";
        if (isOnlyServer && HasSeeds && membership.Current?.SeedProblem is { } problem)
        {
            return $"No other {kind} is alive, although seeds are configured. {problem}";
        }

        if (FindRefusal(routing) is { } refusal)
        {
            return refusal;
        }

        var dead = routing.View.DeadServers.Count();
        if (isOnlyServer && dead > 0)
        {
            return $"No other {kind} is alive. {dead} did not respond and were declared dead.";
        }

        var needed = routing.MinimumMembers(options.Replication);
        if (servers < needed)
        {
            return $"{servers} {kind}s are alive; writes are rejected below {needed}.";
        }

        return importingSlots > 0 ? $"{importingSlots} slots are still being imported from other members." : null;
    }

    /// <summary>Says which saved files the cluster waits for; null if it lacks none that matter.</summary>
    private string? FindWaitForFiles() => NodeHealthCheck.Join(restart.WarmStart?.Wait, restart.Roster.Refusal);

    /// <summary>
    /// Says why peers keep refusing this node. Seeds count if they are at least as many as this node's servers, so that one node with a
    /// wrong secret does not degrade all the others.
    /// </summary>
    private string? FindRefusal(RoutingSnapshot routing)
    {
        var members = RefusalsOf(routing.Others.Select(static member => member.Address));
        var seeds = RefusalsOf(membership.Current?.RejectingSeeds ?? []);
        return members.Length > 0 ? $"{members.Length} of the other members keep refusing connections of this node. {members[0]}"
            : seeds.Length >= Math.Max(1, routing.LiveServers.Length)
                ? $"{seeds.Length} of the seeds keep refusing this node, so it shares no entry with them. {seeds[0]}"
            : null;

        string[] RefusalsOf(IEnumerable<PeerAddress> addresses) => [.. addresses.Select(transport.FindRefusal).OfType<string>()];
    }
}
