using DistCache.Protocol;
using DistCache.Routing;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>Both owners of a key were declared dead. One has returned, but the slot map includes it only after the settle window.</summary>
[Category("Slow")]
internal sealed class ReturnedOwnerScenarios
{
    private const string Key = "k0";

    [Test]
    public void Read_FindsItsEntry([Values] bool hasClient)
    {
        using var deployment = new ImportingCluster(servers: 4, hasClient: hasClient);
        var (_, others) = LoseOwnersAndReturnOne(deployment, static _ => Task.CompletedTask);

        Assert.That(ReadOnEach(deployment, others).Select(static read => read.Value), Has.None.Null, deployment.Simulation.Describe);
    }

    [Test]
    public void Read_IfItDoesNotAnswer_IsNotAnswered([Values] bool hasClient)
    {
        using var deployment = new ImportingCluster(servers: 4, hasClient: hasClient);
        var (returned, others) = LoseOwnersAndReturnOne(deployment, static _ => Task.CompletedTask);
        CacheOf(returned).Intercept = static request => request is ReadRequest or TransferRequest ? new(FaultKind.Failed, "No.") : null;

        Assert.That(ReadOnEach(deployment, others).Select(static read => read.Answered), Is.All.False, deployment.Simulation.Describe);
    }

    [Test]
    public void Read_OfAKeyThatWasRemovedMeanwhile_Misses([Values] bool isCleared)
    {
        using var deployment = new ImportingCluster(servers: 4);
        var (_, others) = LoseOwnersAndReturnOne(deployment, node =>
            isCleared
                ? CacheOf(node).Engine.Data.Cleaner.ClearAsync("k"u8.ToArray(), CancellationToken.None)
                : deployment.Cluster.WriteAsync(node, Key, isRemove: true)
        );

        Assert.That(ReadOnEach(deployment, others), Is.All.EqualTo((true, (int?)null)), deployment.Simulation.Describe);
    }

    /// <summary>The stalled owner may have a write that has passed the other one over.</summary>
    [Test]
    public void Read_WhileOneNewOwnerStallsAndTheOtherLacksItsLease_IsNotAnswered([Range(1, 6)] int seed)
    {
        using var deployment = new ImportingCluster(servers: 5, seed);
        var (_, others) = LoseOwnersAndReturnOne(deployment, static _ => Task.CompletedTask);
        var (owners, network) = (deployment.Cluster.OwnersOf(Key, others[0]), deployment.Simulation.Network);
        var loses = network.Loses!;
        network.Loses = message => loses(message) || message is StampedRequest { Request: OwnerLeaseRequest or TransferRequest };
        owners[1].Pause();

        var reads = deployment.ReadAll(others.Except(owners).Single(), [$"{{{Key}}} in the same slot"]);

        Assert.That(reads.Single().Answered, Is.False, deployment.Simulation.Describe);
    }

    /// <summary>A quarantine lasts for minutes, and its member is likely to stall again.</summary>
    [Test]
    public void Read_OfAnAbsentKey_DoesNotDependOnAQuarantinedOwner()
    {
        using var deployment = new ImportingCluster(servers: 4, options: new() { ReplicaCount = 0 });
        var (cluster, simulation) = (deployment.Cluster, deployment.Simulation);
        var owner = cluster.OwnersOf(Key, deployment.Old).Single();
        SimulatedNode[] others = [.. cluster.Nodes.Where(node => node != owner)];
        for (var death = 0; death < 2; death++)
        {
            owner.Pause();
            simulation.RunUntil(() => others.All(node => HasTakenOver(node, owners: 3)), TimeSpan.FromMinutes(1), "it loses its slots");
            owner.Resume();
            simulation.Run(cluster.Members.SettleWindow * 4);
        }

        Assert.That(others.All(static node => HasTakenOver(node, owners: 3)), simulation.Describe);
        owner.Pause();

        var reads = deployment.ReadAll(others[0], [$"{{{Key}}} in the same slot"]);

        Assert.That(reads.Single(), Is.EqualTo((true, (int?)null)), simulation.Describe);
    }

    private static (bool Answered, int? Value)[] ReadOnEach(ImportingCluster deployment, SimulatedNode[] nodes) =>
        deployment.Await(Task.WhenAll(nodes.Select(static node => CacheOf(node).ReadAsync(Key))));

    private static (SimulatedNode Returned, SimulatedNode[] Others) LoseOwnersAndReturnOne(
        ImportingCluster deployment,
        Func<SimulatedNode, Task> meanwhile
    )
    {
        var simulation = deployment.Simulation;
        var owners = deployment.Cluster.OwnersOf(Key, deployment.Old);
        SimulatedNode[] others = [.. deployment.Cluster.Nodes.Except(owners)];
        simulation.Network.Separates = (from, to) => owners.Any(node => node.Address == from) != owners.Any(node => node.Address == to);
        var servers = others.Count(static other => !other.IsClient);
        simulation.RunUntil(() => others.All(node => HasTakenOver(node, servers)), TimeSpan.FromMinutes(1), "the others own all slots");
        deployment.Await(meanwhile(others[0]));

        // The returned owner learns of no clear, and hands nothing off.
        simulation.Network.Loses = static message =>
            message is StampedRequest { Request: ClearRequest or ClearedRequest or CompareRequest };
        simulation.Network.Separates = null;
        owners[1].Pause();
        simulation.RunUntil(
            () => others.All(node => Membership.Cluster.Find(node, owners[0])!.IsLive),
            TimeSpan.FromMinutes(1),
            "one owner has returned"
        );
        Assert.That(others.Select(static node => RoutingOf(node).Owners.Length), Is.All.EqualTo(servers), simulation.Describe);
        return (owners[0], others);
    }

    private static bool HasTakenOver(SimulatedNode node, int owners) =>
        RoutingOf(node) is { Import.IsComplete: true } routing && routing.Owners.Length == owners;

    private static RoutingSnapshot RoutingOf(SimulatedNode node) => CacheOf(node).Engine.Context.Routing.Current;
}
