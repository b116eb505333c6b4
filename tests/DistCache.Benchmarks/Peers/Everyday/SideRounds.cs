using DistCache.Benchmarks.Peers.Farm;

namespace DistCache.Benchmarks.Peers.Everyday;

/// <summary>The latency of one kind of call, or NaN without a successful call.</summary>
internal sealed record Latency(double Milliseconds, int Calls, bool IsPooled)
{
    public string Basis => IsPooled ? $"{Calls:N0}, pooled" : $"{Calls:N0}";
}

/// <summary>The rounds of one side at one rate. A round has a result from each instance.</summary>
internal sealed class SideRounds
{
    /// <summary>With fewer calls, most rounds would lack the rare slow call, and the median of their means would be too low.</summary>
    public const int FewestCallsInRound = 30;

    private readonly List<TurnResult[]> _rounds = [];

    public Faults Faults => Faults.Sum(_rounds.SelectMany(static round => round).Select(static result => result.Faults));

    public double CallsPerSecond => PerNodeAndSecond(static result => result.Totals.Sum(static total => total.Calls));

    public double MessagesPerSecond => PerNodeAndSecond(static result => result.Usage.Messages);

    public double ShareOfCore => PerNodeAndSecond(static result => result.Usage.CpuSeconds);

    public void Add(TurnResult[] round) => _rounds.Add(round);

    public Latency LatencyOf(CallKind kind)
    {
        var rounds = _rounds.ConvertAll(round => Sum(kind, round));
        var all = Sum(kind, _rounds.SelectMany(static round => round));
        return rounds.Exists(static round => round.Calls < FewestCallsInRound)
            ? new(all.Milliseconds / all.Calls, all.Calls, IsPooled: true)
            : new(Measure.Median(rounds.Select(static round => round.Milliseconds / round.Calls)), all.Calls, IsPooled: false);
    }

    private double PerNodeAndSecond(Func<TurnResult, double> amount) =>
        Measure.Median(_rounds.Select(round => round.Average(result => amount(result) / result.Seconds)));

    private static KindTotal Sum(CallKind kind, IEnumerable<TurnResult> results)
    {
        KindTotal[] totals = [.. results.SelectMany(static result => result.Totals).Where(total => total.Kind == kind)];
        return new(kind, totals.Sum(static total => total.Calls), totals.Sum(static total => total.Milliseconds));
    }
}
