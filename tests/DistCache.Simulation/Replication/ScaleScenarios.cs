using DistCache.Protocol;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>What a large cluster of whole nodes costs. It prints the figures of docs/reference/benchmarks.md.</summary>
public sealed class ScaleScenarios
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    [TestCase(4, 28, Category = "Slow")]
    [TestCase(16, 240, Category = "Manual")]
    public void Costs_OfManyClients_StayWithinTheirFormulas(int servers, int clients)
    {
        using var cluster = new CacheCluster(servers, hasNearCopies: true, clients: clients, profile: ClusterProfile.Lan);
        foreach (var node in cluster.Nodes)
        {
            node.Start();
            cluster.Simulation.Run(Second / 10);
        }

        cluster.Simulation.Run(30 * Second);
        cluster.Settle();
        Print($"{servers} servers, {clients} clients");

        MeasureRest(cluster);
        MeasureTagRemoval(cluster);
        MeasureWrite(cluster, holders: 0);
        MeasureWrite(cluster, holders: 10);
        MeasureWrite(cluster, holders: clients - 1);
        MeasureSubscribers(cluster);
        MeasureDeath(cluster, cluster.Servers[^1], isMachineOff: false);
        MeasureDeath(cluster, cluster.Servers[^2], isMachineOff: true);
        cluster.CheckErrors();
    }

    [Test]
    [Category("Slow")]
    public void ManyIdleServers_CompareSeldom_ButRepairALoneCopyInTime()
    {
        const int Servers = 21;
        using var cluster = new CacheCluster(Servers, profile: ClusterProfile.Lan).Form();
        cluster.Simulation.Run(90 * Second);
        var comparisons = 0;
        cluster.Members.Network.Sent = (_, message) => comparisons += message is StampedRequest { Request: DigestRequest } ? 1 : 0;
        cluster.Simulation.Run(90 * Second);
        Assert.That(comparisons, Is.InRange(1, Servers * (Servers - 1)), "one round instead of three");

        var keys = Enumerable.Range(0, 3).Select(static i => $"lone{i}");
        foreach (var key in keys)
        {
            var owners = cluster.OwnersOf(key, cluster.Nodes[0]);
            TimeOf(cluster, CacheOf(owners[0]).WriteAsync(key, 1));
            Assert.That(CacheOf(owners[1]).Store.Forget(System.Text.Encoding.UTF8.GetBytes(key)), Is.True);
            cluster.Simulation.Run(60 * Second);
            Assert.That(CacheOf(owners[1]).Held(key)?.Value, Is.EqualTo(1));
        }
    }

    private static void MeasureRest(CacheCluster cluster)
    {
        var (server, client) = MessagesPerSecond(cluster, 60 * Second);
        Print($"at rest: {server:F1} messages/s from a server, {client:F1} from a client");
        Assert.That(client, Is.LessThan(3));
        Assert.That(server, Is.LessThan(3 + (cluster.Servers.Count / 5.0)));
    }

    private static void MeasureSubscribers(CacheCluster cluster)
    {
        var subscriptions = cluster
            .Clients.Select(static node => CacheOf(node).Messages.Subscribe("news", static _ => { }, static () => { }))
            .ToList();
        cluster.Simulation.Run(Near.NodeLease.KeptFor + Second);
        var (server, client) = MessagesPerSecond(cluster, 30 * Second);
        subscriptions.ForEach(static subscription => subscription.Dispose());
        Print($"at rest, each client subscribes: {server:F0} messages/s from a server, {client:F0} from a client");
        Assert.That(client, Is.LessThan(7));
    }

    private static void MeasureTagRemoval(CacheCluster cluster)
    {
        var requests = 0;
        cluster.Members.Network.Sent = (_, message) => requests += message is StampedRequest { Request: ClearRequest } ? 1 : 0;
        var took = TimeOf(cluster, CacheOf(cluster.Clients[0]).Caches.Entrance.Tags.RemoveAsync([7], tenant: null, CancellationToken.None));
        cluster.Simulation.Run(3 * Second);
        Print($"tag removal: {took.TotalMilliseconds:F1} ms, {requests} requests including repetitions");
        Assert.That(cluster.Nodes.All(static node => CacheOf(node).Caches.Entrance.Tags.IsRemovedSince(0, [], 7)));
        Assert.That(requests, Is.LessThan(2 * cluster.Nodes.Count * (cluster.Servers.Count + 1)));
    }

    private static void MeasureWrite(CacheCluster cluster, int holders)
    {
        var (key, writer) = ($"key{holders}", CacheOf(cluster.Clients[^1]));
        CacheProcess[] readers = [.. cluster.Clients.Take(holders).Select(CacheOf)];
        TimeOf(cluster, writer.WriteAsync(key, 1));
        for (var round = 0; round < 6; round++)
        {
            TimeOf(cluster, Task.WhenAll(readers.Select(reader => reader.UseAsync(key))));
        }

        Assert.That(readers.Count(reader => reader.HeldNear(key) is not null), Is.EqualTo(holders));
        var requests = 0;
        cluster.Members.Network.Sent = (_, message) =>
            requests += message is StampedRequest { Request: ReplicateRequest or DropRequest } ? 1 : 0;
        var took = TimeOf(cluster, writer.WriteAsync(key, 2));
        Print($"write with {holders} near copies: {took.TotalMilliseconds:F1} ms, {requests} requests");
        Assert.That(requests, Is.EqualTo(2 + holders));
    }

    private static void MeasureDeath(CacheCluster cluster, SimulatedNode server, bool isMachineOff)
    {
        server.Crash(isMachineOff);
        var agreed = cluster.Members.RunUntilAll(cluster.Simulation.RunningNodes, server, MemberState.Dead, 60 * Second);
        var mapped = cluster.Simulation.RunUntil(
            () => !cluster.Simulation.RunningNodes.Any(static node => CacheOf(node).Engine.Context.Routing.Current.HasDeadOwners),
            10 * Second,
            "all have a new slot map"
        );
        Print(
            $"{(isMachineOff ? "silent" : "crashed")} server: dead for all after {agreed.TotalSeconds:F2} s, out of all slot maps after {(agreed + mapped).TotalSeconds:F1} s"
        );
        cluster.Simulation.Run(5 * Second);
    }

    /// <summary>The requests and replies that an average server and an average client send.</summary>
    private static (double Server, double Client) MessagesPerSecond(CacheCluster cluster, TimeSpan time)
    {
        var sent = cluster.Nodes.ToDictionary(static node => node.Address, static _ => 0);
        cluster.Members.Network.Sent = (from, _) => sent[from]++;
        cluster.Simulation.Run(time);
        return (cluster.Servers.Average(PerSecond), cluster.Clients.Average(PerSecond));

        double PerSecond(SimulatedNode node) => sent[node.Address] / time.TotalSeconds;
    }

    /// <summary>The virtual time until the call ends, to a tenth of a millisecond.</summary>
    private static TimeSpan TimeOf(CacheCluster cluster, Task call)
    {
        var start = cluster.Simulation.Elapsed;
        while (!call.IsCompleted && cluster.Simulation.Elapsed < start + (5 * Second))
        {
            cluster.Simulation.Run(TimeSpan.FromMicroseconds(100));
        }

        Assert.That(call.IsCompletedSuccessfully);
        return cluster.Simulation.Elapsed - start;
    }

    private static void Print(string line) => TestContext.Out.WriteLine(line);
}
