namespace DistCache.Simulation;

/// <summary>What is imperfect in a run from its start, apart from the faults that are injected.</summary>
/// <param name="DriftPerMillion">By how many millionths a monotonic clock may run too fast or too slow.</param>
/// <param name="BytesPerSecond">The bandwidth of a connection; null for no limit.</param>
/// <param name="IsAged">The swarm begins with an <see cref="Replication.AgedCluster"/>.</param>
internal sealed record Conditions(long DriftPerMillion, long? BytesPerSecond, bool IsAged)
{
    /// <summary>The leases for reads allow two clocks to differ in speed by 10 %.</summary>
    public const long DriftForReads = 45_000;

    /// <summary>Locks allow two clocks to differ in speed by 1 %.</summary>
    public const long DriftForLocks = 4_900;

    /// <summary>The guarantees ask for this bandwidth if values are large.</summary>
    private const long UsualBandwidth = 32 << 20;

    /// <summary>An aged cluster has small values, and its imports must last long enough to meet faults.</summary>
    private const long AgedBandwidth = 2 << 20;

    /// <summary>The conditions of a scenario.</summary>
    public static readonly Conditions Ideal = new(DriftPerMillion: 0, BytesPerSecond: null, IsAged: false);

    /// <summary>Clocks drift with three seeds of five. One seed of seven is aged, if the swarm has that goal.</summary>
    public static Conditions Of(SwarmPlan swarm, int seed)
    {
        var isAged = swarm.Goals.HasFlag(Goal.AgedCluster) && seed % 7 == 3;
        return new(seed % 5 >= 2 ? swarm.DriftPerMillion : 0, isAged ? AgedBandwidth : UsualBandwidth, isAged);
    }
}
