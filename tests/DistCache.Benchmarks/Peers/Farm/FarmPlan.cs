namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>What <c>peer farm</c> measures on one farm.</summary>
/// <param name="Nodes">The number of instances.</param>
/// <param name="Delay">The delay between two hosts, in each direction.</param>
/// <param name="WarmUp">The length of each side's warm-up.</param>
/// <param name="Cases">The loads, and the number of callers on each instance.</param>
internal sealed record FarmPlan(int Nodes, TimeSpan Delay, TimeSpan WarmUp, (Load Load, int Callers)[] Cases)
{
    public const int UsualCallers = 16;

    /// <summary>The nodes have <c>Strict</c> and a secret, so their traffic is encrypted.</summary>
    public bool IsStrict { get; init; }

    /// <summary>Without <c>nodes</c> and <c>delay</c>, a last farm of three runs the first load with a delay of 1 ms.</summary>
    public static List<FarmPlan> Read(Arguments arguments)
    {
        var loads = arguments.Choices<Load>("load");
        var delay = arguments.Number("delay", 0, minimum: 0, maximum: 20);
        List<FarmPlan> plans =
        [
            .. arguments.Numbers("nodes", [2, 3, 5, 10], minimum: 2, maximum: 32).Select(nodes => Plan(nodes, delay, loads)),
        ];
        if (!arguments.Has("nodes") && !arguments.Has("delay"))
        {
            plans.Add(Plan(nodes: 3, delayMilliseconds: 1, loads[..1]));
        }

        return plans;

        FarmPlan Plan(int nodes, int delayMilliseconds, Load[] chosen) =>
            new(nodes, TimeSpan.FromMilliseconds(delayMilliseconds), ReadWarmUp(arguments, nodes), [.. chosen.SelectMany(CasesOf)])
            {
                IsStrict = arguments.Number("strict", 0, minimum: 0, maximum: 1) == 1,
            };

        IEnumerable<(Load, int)> CasesOf(Load load) =>
            arguments
                .Numbers("callers", load == Load.Uniform ? [1, UsualCallers, 64] : [UsualCallers], minimum: 1, maximum: 1_024)
                .Select(callers => (load, callers));
    }

    /// <summary>Each process runs its own JIT, so the default gives each process 3 s of one core.</summary>
    public static TimeSpan ReadWarmUp(Arguments arguments, int nodes) =>
        TimeSpan.FromSeconds(arguments.Number("warmup", Math.Max(6, 3 * nodes / Environment.ProcessorCount), minimum: 0, maximum: 600));
}
