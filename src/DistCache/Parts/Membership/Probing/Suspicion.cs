using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>
/// The time that a suspected member has to refute. It starts at the maximum, because the first accuser may itself have the bad
/// connection, and shrinks with each further accuser (Lifeguard, Dadgar et al. 2017, "LHA-Suspicion").
/// </summary>
internal sealed class Suspicion(NodeName accuser, long startedAt)
{
    private readonly HashSet<NodeName> _accusers = [accuser];

    private long _startedAt = startedAt;

    /// <summary>The first member that reported the suspect as unresponsive.</summary>
    public NodeName Accuser { get; } = accuser;

    /// <summary>Adds an accuser. Returns false if the accuser was counted before, or if there are enough accusers.</summary>
    public bool Confirm(NodeName other) => _accusers.Count <= SwimTiming.SuspicionConfirmations && _accusers.Add(other);

    /// <summary>Extends the suspicion by the time for which this node was paused, because no refutation could arrive then.</summary>
    public void Postpone(long milliseconds) => _startedAt += milliseconds;

    /// <summary>When the member is declared dead.</summary>
    /// <param name="minimum">The duration with the maximum number of accusers, in milliseconds.</param>
    /// <param name="maximum">The duration with one accuser, in milliseconds.</param>
    /// <param name="witnesses">The number of further members that could accuse the suspect.</param>
    public long Deadline(long minimum, long maximum, int witnesses)
    {
        var needed = Math.Min(SwimTiming.SuspicionConfirmations, witnesses);
        if (needed <= 0)
        {
            return _startedAt + minimum;
        }

        var confirmed = Math.Log(_accusers.Count) / Math.Log(needed + 1);
        return _startedAt + Math.Max(minimum, (long)(maximum - ((maximum - minimum) * confirmed)));
    }
}
