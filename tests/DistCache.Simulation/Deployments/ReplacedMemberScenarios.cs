using DistCache.Membership;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Deployments;

/// <summary>Two servers and a client stay, while other members come and go under new names and addresses.</summary>
[Category("Slow")]
internal sealed class ReplacedMemberScenarios
{
    private const int Replacements = 12;

    /// <summary>The tables that remember departed members on purpose. Each has a limit of its own.</summary>
    private static readonly string[] Bounded =
    [
        "DepartedMembers._since",
        "RoutingManager._staleServers",
        "SlotMapHistory._replaced",
        "PeerTags._named",
        "PeerTags._tags",
    ];

    private enum Departure
    {
        Leave,
        Crash,
        PowerLoss,
    }

    [Test]
    public void Members_ThatWereReplaced_AreForgotten([Values] bool hasLoad)
    {
        using var cluster = new CacheCluster(
            2,
            hasNearCopies: true,
            disks: hasLoad ? 0 : 1,
            clients: 1,
            profile: ClusterProfile.Lan
        ).Form();
        Dictionary<object, int> departed = [];
        for (var i = 0; i < Replacements; i++)
        {
            var node = Visit(cluster, (Departure)(i % 3), isClient: i % 4 == 0, hasLoad);
            departed[node.Name] = departed[node.Address] = i;
        }

        // The membership remembers a dead member for an hour, and many tables are cleaned only when they get their next row.
        cluster.Simulation.Run(TimeSpan.FromMilliseconds(SwimTiming.DeadRetention) + TimeSpan.FromMinutes(2));
        Visit(cluster, Departure.PowerLoss, isClient: true, hasLoad);
        Visit(cluster, Departure.PowerLoss, isClient: false, hasLoad);

        var holders = cluster.Simulation.RunningNodes.SelectMany(node => ObjectGraph.FindHolders(node.Process, departed)).ToArray();

        // A field may keep the last member that it has dealt with.
        var collecting = holders
            .Where(static holder => holder.Value.Count > 1 && !Bounded.Contains(holder.Key))
            .Select(static holder => $"{holder.Key} holds {holder.Value.Count}");
        Assert.That(string.Join('\n', collecting.Distinct()), Is.Empty, "Forget departed members in these fields.");
        Assert.That(holders, Is.Not.Empty, "The walk must find the bounded tables.");
    }

    private static SimulatedNode Visit(CacheCluster cluster, Departure departure, bool isClient, bool hasLoad)
    {
        var node = cluster.AddServer();
        node.IsClient = isClient;
        node.Start();
        cluster.Settle();
        _ = CacheCluster.CacheOf(node).Messages.Watch("", static _ => { }, static () => { });
        _ = CacheCluster.CacheOf(node).Messages.Subscribe("news", static _ => { }, static () => { });
        Work(cluster, hasLoad);
        if (departure == Departure.Leave)
        {
            node.Leave();
        }
        else
        {
            node.Crash(isMachineOff: departure == Departure.PowerLoss);
        }

        Work(cluster, hasLoad);
        cluster.Simulation.RunUntil(() => !node.IsRunning, TimeSpan.FromMinutes(1), "the member has ended");
        cluster.Simulation.Remove(node);
        cluster.Settle();
        return node;
    }

    private static void Work(CacheCluster cluster, bool hasLoad)
    {
        for (var step = 0; step < 20; step++)
        {
            foreach (var cache in hasLoad ? cluster.Simulation.RunningNodes.Select(CacheCluster.CacheOf) : [])
            {
                _ = cache.WriteAsync($"k{cluster.Simulation.Random.Next(40)}", step);
                _ = cache.ReadAsync($"k{cluster.Simulation.Random.Next(40)}");
            }

            cluster.Simulation.Run(TimeSpan.FromMilliseconds(250));
        }
    }
}
