using DistCache.Simulation.Membership;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Atomic;

/// <summary>All nodes keep incrementing one counter, while its primary pauses and resumes just after it was suspected.</summary>
[Category("Slow")]
public sealed class HotCounterScenarios
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(5);

    /// <summary>After this time the callers have noticed that the primary is overdue, and send it no more requests.</summary>
    private static readonly TimeSpan SendingTime = Second / 2;

    /// <summary>The delays stand for a busy machine. The calls that have waited reach the replica just when the primary is back.</summary>
    [Test]
    public void Increments_ThatWereNotSentToThePausedPrimary_AllSucceed(
        [Values(3, 5)] int servers,
        [Values(1, 50)] int maximumDelayMilliseconds,
        [Values(0, 30, 1_500)] int resumesAfterMilliseconds,
        [Range(1, 3)] int seed
    )
    {
        using var cluster = new CacheCluster(servers, seed, profile: ClusterProfile.Lan).Form();
        var (simulation, primary) = (cluster.Simulation, cluster.OwnersOf("k", cluster.Nodes[0])[0]);
        simulation.Network.Default = Link.Good with { MaximumDelay = TimeSpan.FromMilliseconds(maximumDelayMilliseconds) };
        List<(TimeSpan Start, Task<long> Sum)> calls = [];
        IncrementFor(Second / 2);

        primary.Pause();
        var pausedAt = simulation.Elapsed;
        while (cluster.Members.Others(primary).All(node => Cluster.StateOf(node, primary) == MemberState.Alive))
        {
            Assert.That(simulation.Elapsed - pausedAt, Is.LessThan(5 * Second), "the primary is suspected");
            IncrementFor(Interval);
        }

        IncrementFor(TimeSpan.FromMilliseconds(resumesAfterMilliseconds));
        primary.Resume();
        IncrementFor(2 * Second);
        simulation.RunUntil(() => calls.TrueForAll(static call => call.Sum.IsCompleted), 10 * Second, "the calls end");

        long[] sums = [.. calls.Where(static call => call.Sum.Exception is null).Select(static call => call.Sum.Result)];
        Assert.That(calls.Count(call => call.Sum.IsFaulted && call.Start > pausedAt + SendingTime), Is.Zero, simulation.Describe);
        Assert.That(sums, Is.Unique);
        Assert.That(sums.Max(), Is.InRange(sums.Length, calls.Count));

        void IncrementFor(TimeSpan time)
        {
            for (var end = simulation.Elapsed + time; simulation.Elapsed < end; simulation.Run(Interval))
            {
                foreach (var node in cluster.Nodes.Where(static node => !node.IsPaused))
                {
                    calls.Add((simulation.Elapsed, CacheOf(node).Caches.Items.IncrementAsync("k").AsTask()));
                }
            }
        }
    }
}
