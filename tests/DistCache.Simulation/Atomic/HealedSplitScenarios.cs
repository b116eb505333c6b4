using System.Globalization;
using DistCache.Protocol;
using DistCache.Simulation.Commits;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Atomic;

/// <summary>A split leaves a key's primary on the side without <c>MinimumMembers</c>, and heals after 1 to 4 s.</summary>
/// <param name="servers">The size of the cluster.</param>
/// <param name="replicas">The replicas of the key.</param>
/// <param name="companion">Which of the servers that do not own the key stays with the primary; -1 for none.</param>
[Category("Slow")]
[TestFixture(3, 1, -1)]
[TestFixture(4, 1, -1)]
[TestFixture(4, 2, -1)]
[TestFixture(5, 1, -1)]
[TestFixture(5, 1, 0)]
[TestFixture(5, 1, 1)]
[TestFixture(5, 1, 2)]
public sealed class HealedSplitScenarios(int servers, int replicas, int companion)
{
    private const string Increment = "INCR {k}a";
    private const string Transaction = "INCR {k}a; INCR {k}b";

    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(50);

    [Test]
    [ShortRun]
    public void Update_WhoseCopyIsLostInTheSplit_ReplacesNoOther([Values(Increment, Transaction)] string line, [Range(1, 4)] int seed) =>
        RunEachSplit(line, seed, isUnderWay: true);

    [Test]
    [ShortRun]
    public void Updates_OfThePrimaryRightAfterTheSplit_ReplaceNoOther(
        [Values(Increment, Transaction)] string line,
        [Range(1, 4)] int seed
    ) => RunEachSplit(line, seed, isUnderWay: false);

    /// <summary>The copy to the crashed replica fails at once, so the answers from before the split are still recent.</summary>
    [Test]
    public void Increment_ThatOnlyTheSmallerSideStores_IsNotAcknowledged()
    {
        using var port = Form(seed: 1);
        Assert.That(port.Await(PortCluster.RunAsync(port.Leader, Increment)), Is.EqualTo("1"));
        var owners = port.Cluster.OwnersOf("k", port.Leader);
        owners[1].Crash();
        Split(port, owners);

        Assert.That(port.Await(PortCluster.RunAsync(port.Leader, Increment)), Does.StartWith("ERR"));
    }

    /// <summary>Only the first call waits to learn that no partition is the cause.</summary>
    [Test]
    public void Transactions_WhileOnlyTheReplicaIsSilent_AllSucceed([Values] bool isPaused)
    {
        using var port = Form(seed: 1);
        var replica = port.Cluster.OwnersOf("k", port.Leader)[1];
        var line = string.Join("; ", Enumerable.Range(0, 300).Select(static key => $"INCR {{k}}{key}"));
        Assert.That(port.Await(PortCluster.RunAsync(port.Leader, line)), Is.EqualTo("OK"));

        if (isPaused)
        {
            replica.Pause();
        }
        else
        {
            replica.Crash(isMachineOff: true);
        }

        var end = port.Simulation.Elapsed + TimeSpan.FromSeconds(6);
        List<string> replies = [];
        while (port.Simulation.Elapsed < end && replies.Count < 60)
        {
            replies.Add(port.Await(PortCluster.RunAsync(port.Leader, line)));
            port.Simulation.Run(2 * Step);
        }

        Assert.That(replies, Has.Count.GreaterThan(30).And.All.EqualTo("OK"));
    }

    private static bool IsAcknowledged(Task<string> call) => call.IsCompleted && (call.Result == "OK" || long.TryParse(call.Result, out _));

    private static bool IsRefused(Task<string> call) => call.Result.StartsWith("ERR nothing was changed", StringComparison.Ordinal);

    private static bool IsCopy(object message) => message is StampedRequest { Request: AtomicCopyRequest or CommitCopyRequest };

    private static Task<string> BeginAndLoseCopy(PortCluster port, string line)
    {
        var isSent = false;
        port.Simulation.Network.Sent = (_, message) => isSent |= IsCopy(message);
        port.Simulation.Network.Loses = IsCopy;
        var call = PortCluster.RunAsync(port.Leader, line);
        port.StepUntil(() => isSent);
        port.Simulation.Network.Loses = null;
        return call;
    }

    private static List<Task<string>> Repeat(PortCluster port, SimulatedNode node, string line, int count, TimeSpan pause)
    {
        List<Task<string>> calls = [];
        while (calls.Count < count)
        {
            calls.Add(PortCluster.RunAsync(node, line));
            port.Simulation.Run(pause);
        }

        return calls;
    }

    private PortCluster Form(int seed) =>
        new(new(servers, seed, options: new() { ReplicaCount = replicas, MinimumMembers = (servers / 2) + 1 }));

    private void Split(PortCluster port, IEnumerable<SimulatedNode> owners)
    {
        SimulatedNode[] smaller = [port.Leader, .. port.Cluster.Nodes.Except(owners).Where((_, index) => index == companion)];
        port.Cluster.Members.Cut(smaller, port.Cluster.Members.Others(smaller));
    }

    private void RunEachSplit(string line, int seed, bool isUnderWay)
    {
        var runs = Enumerable.Range(10, 30).Select(tenths => Run(line, seed, steps: 2 * tenths, isUnderWay)).ToList();

        Assert.That(runs.Where(static run => run.Count < run.Acknowledged || run.Count > run.Acknowledged + run.Unknown), Is.Empty);
        Assert.That(runs[^1].DuringSplit, Is.Positive, "The larger side goes on.");
    }

    private Outcome Run(string line, int seed, int steps, bool isUnderWay)
    {
        using var port = Form(seed);
        var owners = port.Cluster.OwnersOf("k", port.Leader);
        List<Task<string>> calls = [PortCluster.RunAsync(port.Leader, line)];
        Assert.That(port.Await(calls[0]), Is.EqualTo("OK").Or.EqualTo("1"));
        if (isUnderWay)
        {
            calls.Add(BeginAndLoseCopy(port, line));
        }

        Split(port, owners);
        var ofReplica = Repeat(port, owners[1], line, steps, Step);
        var duringSplit = ofReplica.Count(IsAcknowledged);
        port.Simulation.Network.Heal();
        if (!isUnderWay)
        {
            calls.AddRange(Repeat(port, port.Leader, line, count: 40, Step / 5));
        }
        else if (servers == 3)
        {
            // The only other server has the replica's updates, so its link may heal first.
            port.Cluster.Members.Cut([port.Leader], [owners[1]]);
            port.Await(calls[1]);
            port.Simulation.Network.Heal();
        }

        calls.AddRange(ofReplica);
        port.Await(Task.WhenAll(calls));
        port.Simulation.Run(TimeSpan.FromSeconds(2));
        port.Cluster.Settle();
        port.Cluster.CheckErrors();
        var count = port.Ask("INCRBY {k}a 0");
        Assert.That(port.Ask("INCRBY {k}b 0"), Is.EqualTo(line == Transaction ? count : "0"), $"After {steps} steps");
        var unknown = calls.Count(static call => !IsAcknowledged(call) && !IsRefused(call));
        return new(steps, duringSplit, calls.Count(IsAcknowledged), unknown, int.Parse(count, CultureInfo.InvariantCulture));
    }

    private sealed record Outcome(int Steps, int DuringSplit, int Acknowledged, int Unknown, int Count);
}
