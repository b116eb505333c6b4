namespace DistCache.Membership;

/// <summary>
/// The local health multiplier of Lifeguard ("LHA-Probe"). Score 0 means healthy. This node's probe timeout and probe interval are
/// multiplied by the score plus one, so that a node that is slow itself does not suspect others.
/// </summary>
internal sealed class LocalHealthMultiplier
{
    public int Score { get; private set; }

    public int Multiplier => Score + 1;

    public void Worsen(int points) => Score = Math.Min(SwimTiming.HealthMaximum, Score + points);

    public void Improve() => Score = Math.Max(0, Score - 1);
}
