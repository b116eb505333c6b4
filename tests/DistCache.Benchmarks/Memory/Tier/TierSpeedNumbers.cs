using System.Diagnostics;

namespace DistCache.Benchmarks.Memory;

/// <summary>Hits in memory and sets on two full nodes, one with a tier and one without, in alternating rounds.</summary>
internal static class TierSpeedNumbers
{
    private const int Filled = 5 * TierNode.BudgetValues;
    private const int Operations = 200_000;
    private const int WarmUpRounds = 4;

    /// <summary>The newest keys, which both nodes have in memory.</summary>
    private static int HotNumber => Filled - 1 - Random.Shared.Next(TierNode.BudgetValues / 2);

    public static async Task RunAsync(Arguments arguments)
    {
        using var without = new TierNode(arguments, sizeLimit: null);
        using var with = new TierNode(arguments, 5 * TierNode.Budget);
        await without.FillAsync(Filled);
        await with.FillAsync(Filled);
        var next = Filled;
        await CompareAsync("hit in memory", HitAsync);
        await CompareAsync("set of a key in memory", static node => Task.FromResult(Set(node, Operations, static () => HotNumber)));
        await CompareAsync("set of a new key, 200 MB/s", node => Task.FromResult(SetSteadily(node, () => next++)));
        await CompareAsync("set of a new key, full speed", node => Task.FromResult(Set(node, Operations, () => next++)));

        async Task CompareAsync(string name, Func<TierNode, Task<double>> measure)
        {
            var (before, first) = (with.Store.Tier!.Statistics.EvictedUnmoved, next);
            List<(double Without, double With)> rounds = [];
            for (var round = -WarmUpRounds; round < arguments.Number("rounds", 7); round++)
            {
                await Wait.UntilAsync(() => with.Store.Tier.IsIdle);
                rounds.Add((await measure(without), await measure(with)));
            }

            rounds = rounds[WarmUpRounds..];
            Console.WriteLine(
                $"{name}: ns without a tier {Measure.Spread(rounds.ConvertAll(static round => round.Without), "F0")}, "
                    + $"ratio with one {Measure.Spread(rounds.ConvertAll(static round => round.With / round.Without))}"
                    + (
                        next > first
                            ? $", {200.0 * (with.Store.Tier.Statistics.EvictedUnmoved - before) / (next - first):F0} % evicted before they could move"
                            : ""
                    )
            );
        }
    }

    private static async Task<double> HitAsync(TierNode node)
    {
        var startedAt = Stopwatch.GetTimestamp();
        for (var i = 0; i < Operations; i++)
        {
            _ = await node.GetAsync(HotNumber) ? 0 : throw new InvalidOperationException("A hot value is missing.");
        }

        return Stopwatch.GetElapsedTime(startedAt).TotalNanoseconds / Operations;
    }

    private static double Set(TierNode node, int count, Func<int> number)
    {
        var startedAt = Stopwatch.GetTimestamp();
        for (var i = 0; i < count; i++)
        {
            node.Set(number());
        }

        return Stopwatch.GetElapsedTime(startedAt).TotalNanoseconds / count;
    }

    /// <summary>Ten sets every 200 µs. The thread is busy in between, as an application's would be; only the sets are timed.</summary>
    private static double SetSteadily(TierNode node, Func<int> number)
    {
        const int Bursts = 4_000;
        var (sum, startedAt) = (0.0, Stopwatch.GetTimestamp());
        for (var burst = 0; burst < Bursts; burst++)
        {
            while (Stopwatch.GetElapsedTime(startedAt).TotalMicroseconds < 200 * burst) { }

            sum += Set(node, 10, number);
        }

        return sum / Bursts;
    }
}
