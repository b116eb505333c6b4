using System.Buffers;
using System.Text;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Atomic;

/// <summary>
/// Each caller writes its own key, with a random mix of atomic operations and plain writes. Some requests arrive after their callers have
/// timed out or cancelled. After a failed write, the caller writes until one write is acknowledged, and then moves to a new key. So no
/// further write can hide that the late request has replaced the acknowledged value. <see cref="Seeds"/> says which seeds run.
/// </summary>
public sealed class LateRequestSwarm
{
    private const int Callers = 6;

    private static readonly TimeSpan War = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan MaximumGap = TimeSpan.FromSeconds(3);

    [TestCaseSource(typeof(Seeds), nameof(Seeds.Batches))]
    [Category("Slow")]
    public void Writes_ThatFailed_ReplaceNoLaterWrite(SeedBatch batch) => Seeds.Run(batch, "late-request");

    internal static string Run(int seed)
    {
        var shape = new Random(seed);
        var options = new ReplicationOptions { ReplicaCount = shape.Next(1, 3), WriteAck = (WriteAck)shape.Next(3) };
        using var cluster = new CacheCluster(shape.Next(3, 6), seed, options: options);

        // A run may have cut links or wrong clocks, but not both.
        var withCuts = shape.Next(2) == 0;
        if (!withCuts)
        {
            cluster.History.UnsettledResolution = TimeSpan.FromSeconds(1);
            cluster.Nodes[0].ClockError = TimeSpan.FromHours(shape.Next(-1, 2));
        }

        cluster.Form();
        var end = cluster.Simulation.Elapsed + War;
        var callers = Enumerable.Range(0, Callers).Select(number => new Caller(cluster, number).RunAsync(end)).ToArray();
        var faults = new CacheFaults(cluster, withCuts, withLateRequests: true);
        while (cluster.Simulation.Elapsed < end)
        {
            faults.InjectOne();
            cluster.Simulation.Run(MaximumGap * cluster.Simulation.Random.NextDouble());
        }

        faults.EndAll();
        cluster.CheckEverything();
        cluster.CheckErrors();
        Assert.That(callers.Select(static caller => caller.Status), Is.All.EqualTo(TaskStatus.RanToCompletion));
        return cluster.Simulation.Fingerprint;
    }

    private sealed class Caller(CacheCluster cluster, int number)
    {
        private readonly Simulation _simulation = cluster.Simulation;

        public async Task RunAsync(TimeSpan end)
        {
            var (keys, hasFailed) = (0, false);
            SimulatedNode? cancelledOn = null;
            while (_simulation.Elapsed < end)
            {
                await PauseAsync(hasFailed ? 2 : 100);
                var ready = _simulation
                    .RunningNodes.Where(static node => !node.IsPaused && CacheCluster.CacheOf(node).HasStarted)
                    .ToArray();
                if (ready.Length == 0)
                {
                    continue;
                }

                // A cancelled write is ordered before the next writes of its own process only.
                var node = ready.Contains(cancelledOn) ? cancelledOn! : ready[_simulation.Random.Next(ready.Length)];
                var life = node.Life;
                var call = WriteAsync(node, $"k{number}.{keys}");
                while (!call.IsCompleted && !life.IsOver)
                {
                    await PauseAsync(4);
                }

                var isAcknowledged = call.IsCompleted && await call == true;
                cancelledOn = call.IsCompleted && await call is null ? node : null;
                keys += hasFailed && isAcknowledged ? 1 : 0;
                hasFailed = !isAcknowledged;
            }
        }

        /// <summary>Whether the write was acknowledged; null if it was cancelled.</summary>
        private async Task<bool?> WriteAsync(SimulatedNode node, string key)
        {
            var write = cluster.Begin(node, key);
            using var cancellation = new CancellationTokenSource();
            var cancel =
                _simulation.Random.Next(10) == 0
                    ? _simulation.Schedule(
                        TimeSpan.FromMilliseconds(Math.Pow(500, _simulation.Random.NextDouble()) - 1),
                        node.Life,
                        cancellation.Cancel
                    )
                    : null;
            try
            {
                var isAcknowledged = await SendAsync(
                    CacheCluster.CacheOf(node),
                    Encoding.UTF8.GetBytes(key),
                    BitConverter.GetBytes(write.Value!.Value),
                    cancellation.Token
                );
                cluster.End(node, write, isAcknowledged);
                return isAcknowledged;
            }
            catch (OperationCanceledException)
            {
                write.Cancel(_simulation.Elapsed);
                return null;
            }
            finally
            {
                cancel?.IsCancelled = true;
            }
        }

        private async Task<bool> SendAsync(CacheProcess cache, byte[] key, byte[] value, CancellationToken token)
        {
            if (_simulation.Random.Next(3) == 0)
            {
                var written = await cache.Engine.Data.Writes.WriteAsync(
                    key,
                    remove: false,
                    RemainingTime.Unlimited,
                    new ReadOnlySequence<byte>(value),
                    token
                );
                return written.Outcome == WriteOutcome.Acknowledged;
            }

            var set = new CompareAndSetRequest(key, AtomicCondition.Always, default, false, false, RemainingTime.Unlimited, value, 0);
            return (await cache.Engine.Data.Atomic.RunAtomicAsync(set, token)).Outcome == AtomicOutcome.Changed;
        }

        private Task PauseAsync(int milliseconds)
        {
            var pause = new TaskCompletionSource();
            _simulation.Schedule(TimeSpan.FromMilliseconds(milliseconds * _simulation.Random.NextDouble()), null, pause.SetResult);
            return pause.Task;
        }
    }
}
