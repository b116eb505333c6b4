using DistCache.Protocol;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Moves;

/// <summary>A graceful join or stop calls <c>missed</c> on the other members only if they can have lost something.</summary>
public sealed class QuietDeploymentScenarios
{
    [Test]
    [Category("Slow")]
    public void Missed_WhileAnotherMemberIsReplaced_IsNotCalled([Values(2, 4)] int nodes, [Values] bool stopsFirst, [Range(1, 2)] int seed)
    {
        using var moving = new MovingCluster(nodes, seed);
        moving.Write(MovingCluster.Keys("k", 50));
        var missed = Listen(moving);
        KeepSending(moving, moving[1]);

        if (stopsFirst)
        {
            Stop(moving, moving[1]);
        }

        var added = moving.Start();
        moving.SecondsUntilReady(added);
        KeepSending(moving, added);
        if (!stopsFirst)
        {
            Stop(moving, moving[1]);
        }

        moving.Run(seconds: 5);
        Assert.That(missed, Is.Empty, moving.Simulation.Describe);
    }

    [TestCase(1.4, false)]
    [TestCase(2.0, true)]
    public void Missed_WhenANewMemberIsSlowToAnswer_IsCalledOnlyAtTheLimitOfTwoSeconds(double seconds, bool isCalled)
    {
        using var moving = new MovingCluster(2);
        var missed = Listen(moving);
        moving.Run(seconds: 0.5);
        var added = moving.Start();
        moving.Simulation.RunUntil(
            () => CacheOf(moving[0]).Engine.Context.Routing.Current.Others.Length == 2,
            TimeSpan.FromSeconds(5),
            "the join"
        );

        added.Pause();
        moving.Run(seconds);
        added.Resume();
        moving.Run(2 - seconds);

        Assert.That(missed, isCalled ? Does.Contain("messages") : Is.Empty, moving.Simulation.Describe);
    }

    [Test]
    public void Missed_WhenAMemberLoadsSavedEntries_IsCalledForWatchers()
    {
        using var moving = new MovingCluster(2);
        var missed = Listen(moving);

        CacheOf(moving[0]).Engine.Context.Routing.RequireImportFrom(moving[1].Identity.Name);
        moving.Run(seconds: 2);

        Assert.That(missed, Is.Not.Empty.And.All.EqualTo("keys"));
    }

    [Test]
    public void Missed_WhenTheLastMessagesOfAStoppingMemberAreLost_IsCalled([Values] bool losesNotices)
    {
        using var moving = new MovingCluster(3);
        var missed = Listen(moving);
        moving.Simulation.Network.Loses = message =>
            message is StampedRequest { Request: EnvelopesRequest or KeysChangedRequest }
            || (losesNotices && message is StampedRequest { Request: LossNoticeRequest });

        KeepSending(moving, moving[1]);
        Stop(moving, moving[1]);
        moving.Run(seconds: 2);

        Assert.That(missed, Does.Contain("messages").And.Contain("keys"));
    }

    [Test]
    public void Missed_WhenAMemberStopsWhileItsWriteMayStillApply_IsCalledForWatchers()
    {
        using var moving = new MovingCluster(3);
        var missed = Listen(moving);

        CacheOf(moving[1]).Engine.Data.Writes.ReportWritten("k"u8, isCertain: false);
        Stop(moving, moving[1]);
        moving.Run(seconds: 2);

        Assert.That(missed, Is.Not.Empty.And.All.EqualTo("keys"));
    }

    [Test]
    public void Missed_WhenADrainRunsOutOfTime_IsCalledForWatchers()
    {
        using var moving = new MovingCluster(3, options: new() { ReplicaCount = 0 });
        var keys = moving.Write(MovingCluster.Keys("k", 50));
        var missed = Listen(moving);
        moving.Simulation.Network.Loses = static message =>
            message is StampedReply { Reply: TransferReply } or StampedRequest { Request: ReplicateRequest };

        CacheOf(moving[1]).ShutdownTimeout = TimeSpan.FromSeconds(0.5);
        Stop(moving, moving[1]);
        moving.Run(seconds: 2);

        Assert.That(moving.CountLost(keys), Is.Positive);
        Assert.That(missed, Does.Contain("keys"), moving.Simulation.Describe);
    }

    /// <summary>The subscriber does not poll the publisher, whose notice can reach it only along the ring, through the leaver.</summary>
    [Test]
    public void Missed_WhenAMemberStopsBeforeItHasPassedOnANotice_IsCalled()
    {
        using var moving = new MovingCluster(5);
        var (leaver, publisher, network) = (moving[1], moving[3], moving.Simulation.Network);
        var missed = Listen(moving);
        var (isFromLeaver, holdsNotice) = (false, false);
        network.Sent = (from, message) =>
        {
            isFromLeaver = from == leaver.Address;
            holdsNotice |= isFromLeaver && message is StampedRequest { Request: LossNoticeRequest };
        };
        network.Loses = message =>
            message is StampedRequest { Request: EnvelopesRequest }
            || (message is StampedRequest { Request: LossNoticeRequest { IsFinal: false } notice } && (notice.Hops == 0 || isFromLeaver));

        _ = CacheOf(publisher).Messages.PublishAsync("c", default, CancellationToken.None).AsTask();
        var passed = moving.Simulation.RunUntil(() => holdsNotice, TimeSpan.FromSeconds(2), "the notice reaches the leaver");
        leaver.Leave();
        moving.Run(2 - passed.TotalSeconds);

        Assert.That(missed, Does.Contain("messages"), moving.Simulation.Describe);
    }

    /// <summary>The member has written nothing itself, so its sequence numbers show no gap.</summary>
    [Test]
    public void Missed_WhenAMemberBringsEntriesOfAnotherCluster_IsCalledAfterTheirImport([Values] bool answersAfterImport)
    {
        using var cluster = new CacheCluster(3);
        var (watcher, heir, writer) = (cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]);
        cluster.Members.Isolate(watcher);
        Array.ForEach([watcher, heir, writer], static node => node.Start());
        cluster.Simulation.Run(TimeSpan.FromSeconds(20));
        int? heldAtLastCall = null;
        CacheOf(watcher).Messages.Watch("", static _ => { }, () => heldAtLastCall = CacheOf(watcher).Held("k")?.Value);
        _ = CacheOf(writer).WriteAsync("k", 7);
        cluster.Simulation.Run(TimeSpan.FromSeconds(1));
        writer.Leave();
        cluster.Simulation.Run(TimeSpan.FromSeconds(20));

        if (answersAfterImport)
        {
            // The import ends after 1.1 s, and the member's silence would count as a loss after 1.6 s.
            HoldFirstNumbers(cluster.Simulation, heir, watcher, TimeSpan.FromSeconds(1.4));
        }

        cluster.Members.Network.Heal();
        cluster.Simulation.Run(TimeSpan.FromMinutes(1));

        Assert.That(heldAtLastCall, Is.EqualTo(7), cluster.Simulation.Describe);
    }

    /// <summary>Subscribes and watches on the first node. The list gets the calls of <c>missed</c> after the enrolment.</summary>
    private static List<string> Listen(MovingCluster moving)
    {
        List<string> missed = [];
        CacheOf(moving[0]).Messages.Subscribe("c", static _ => { }, () => missed.Add("messages"));
        CacheOf(moving[0]).Messages.Watch("", static _ => { }, () => missed.Add("keys"));
        moving.Run(seconds: 8);
        missed.Clear();
        return missed;
    }

    /// <summary>Delays the replies to polls until <paramref name="delay"/> after the first reply. Other messages overtake them.</summary>
    private static void HoldFirstNumbers(Simulation simulation, SimulatedNode from, SimulatedNode to, TimeSpan delay)
    {
        TimeSpan? until = null;
        simulation.Network.Sent = (_, message) =>
        {
            var isHeld = message is StampedReply { Reply: LastNumbersReply };
            var left = isHeld ? (until ??= simulation.Elapsed + delay) - simulation.Elapsed : TimeSpan.Zero;
            simulation.Network[from.Address, to.Address] = left > TimeSpan.Zero ? new Link(left, left) : Link.Good;
        };
    }

    private static void KeepSending(MovingCluster moving, SimulatedNode node)
    {
        _ = CacheOf(node).Messages.PublishAsync("c", default, CancellationToken.None).AsTask();
        _ = CacheOf(node).WriteAsync($"k{moving.Simulation.Random.Next(50)}", 2);
        moving.Simulation.Schedule(TimeSpan.FromMilliseconds(moving.Simulation.Random.Next(1, 20)), node.Life, () =>
            KeepSending(moving, node)
        );
    }

    private static void Stop(MovingCluster moving, SimulatedNode node)
    {
        node.Leave();
        moving.Simulation.RunUntil(() => !node.IsRunning, TimeSpan.FromMinutes(1), "the node ends");
    }
}
