using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Replication;

/// <summary>Judges every read of a <see cref="CacheCluster"/>, also during faults, and counts the excuses that the reads need.</summary>
internal sealed class LoadJudge(CacheCluster cluster)
{
    /// <summary>Shorter than the shortest pause that is injected.</summary>
    private static readonly TimeSpan SampleInterval = TimeSpan.FromMilliseconds(40);

    private bool _isSampling;

    /// <summary>Raised for a server whose end the guarantees do not cover.</summary>
    public event Action<CacheProcess>? ServerLost;

    public FaultTimeline Timeline { get; } = new(cluster);

    /// <summary>Whether pauses, cuts and suspicions can excuse a read of a key that they concern.</summary>
    public bool ExpectsFaults { get; set; }

    /// <summary>The reads, by node and key, to which <see cref="ExpectsFaults"/> does not apply.</summary>
    public Func<SimulatedNode, string, bool> IsSpared { get; set; } = static (_, _) => false;

    /// <summary>Whether the settings allow an older value while the primary is slow.</summary>
    public bool HasWeakSettings => cluster.Options is { ReadFrom: ReadFrom.Majority, WriteAck: WriteAck.Primary, ReplicaCount: > 1 };

    /// <summary>Allows the writes of the keys that this server holds to be lost, unless another process has them.</summary>
    public void NoteLoss(CacheProcess server)
    {
        foreach (var key in cluster.History.Keys.Where(key => server.Held(key) is not null))
        {
            cluster.History.WritesOf(key).ForEach(static write => write.MayBeLost = true);
        }

        ServerLost?.Invoke(server);
    }

    /// <summary>Allows the latest writes to be lost, because all nodes crash now.</summary>
    public void NoteCrashOfAll(TimeSpan untilSaved)
    {
        foreach (var write in cluster.History.Keys.SelectMany(cluster.History.WritesOf))
        {
            write.MayBeUnsaved |= write.Start > cluster.Simulation.Elapsed - untilSaved;
        }
    }

    /// <summary>Keeps the timeline up to date for as long as faults are expected.</summary>
    public void WatchFaults()
    {
        if (!_isSampling && (ExpectsFaults || cluster.MayLoseValues))
        {
            _isSampling = true;
            Timeline.Sample();
            cluster.Simulation.Schedule(SampleInterval, null, () =>
            {
                _isSampling = false;
                WatchFaults();
            });
        }
    }

    /// <summary>Reads a key, and returns what is wrong with the result; null if nothing is. A final read must not fail or lag.</summary>
    public async Task<string?> ReadAsync(SimulatedNode node, string key, bool isFinal = false)
    {
        WatchFaults();
        var (simulation, history, cache) = (cluster.Simulation, cluster.History, CacheOf(node));
        var read = new JudgedRead(cluster, node, key);
        var (answered, value) = await cache.ReadAsync(key, version => cluster.ReplicaReads.Answered(node, key, version));
        read.End(expectsFaults: ExpectsFaults && !isFinal && !IsSpared(node, key));

        var verdict = Decide();
        if (verdict.Wrong is not null && _isSampling)
        {
            // The fault may have begun after the last sample.
            Timeline.Sample();
            verdict = Decide();
        }

        history.Use(key, simulation.Elapsed);
        simulation.Tally.CountRead(verdict.Excuse);
        if (history.WritesOf(key).FindLast(write => write.End <= read.Start) is { } last && read.ExcuseFor(last, isMiss: false) is not null)
        {
            simulation.Tally.CountUnprotected();
        }

        return verdict.Wrong is null ? null : $"On {node.Name} at {read.Start}: {verdict.Wrong}. {read}";

        Verdict Decide() =>
            answered ? JudgeResult(value)
            : !isFinal && read.ExcuseForFailure(mayBeAbsent: JudgeResult(null).Wrong is null) is { } excuse ? new(Excuse: excuse)
            : new($"{key} was not answered");

        Verdict JudgeResult(int? result) =>
            history.Judge(key, result, read.Start, simulation.Elapsed, write => read.ExcuseFor(write, isMiss: result is null));
    }
}
