using System.Numerics;

namespace DistCache.Simulation.Atomic;

/// <summary>An operation of a history.</summary>
/// <typeparam name="TState">The state of the one object that all operations are about; compared by value.</typeparam>
/// <param name="Start">When the call began.</param>
/// <param name="End">
/// When the caller got the result. Null for an unknown outcome: the operation may take effect at any time after its start, or never.
/// </param>
/// <param name="Apply">Returns the next state; null if the operation's result is impossible in the given state.</param>
/// <param name="Text">Describes the operation in the report of a failure.</param>
internal sealed record Operation<TState>(TimeSpan Start, TimeSpan? End, Func<TState, TState?> Apply, string Text)
    where TState : struct;

/// <summary>
/// Checks that a history is linearizable. There must be an order of the operations in which each has the result that its caller got. In
/// that order, an operation follows all operations that had ended before it began. The search is that of Wing and Gong ("Testing and
/// Verifying Concurrent Objects", 1993), with Lowe's cache of visited states ("Testing for linearizability", 2017).
/// </summary>
internal static class Linearizability
{
    /// <summary>The search gives up after this many steps. A correct history of a simulation needs fewer.</summary>
    private const int MaximumSteps = 2_000_000;

    private const string Undecided = "Undecided";

    /// <summary>Returns null if the history is linearizable. Otherwise describes where the longest valid order ends.</summary>
    public static string? FindFault<TState>(IReadOnlyList<Operation<TState>> history, TState initial)
        where TState : struct =>
        Search(history, initial, prefersKnown: false) is var fault && fault?.StartsWith(Undecided, StringComparison.Ordinal) == true
            ? Search(history, initial, prefersKnown: true)
            : fault;

    /// <summary>
    /// Searches depth first. After one wrong step, that tries each subset of the operations with an unknown outcome.
    /// <paramref name="prefersKnown"/> visits the same orders, but first those with the fewest such operations.
    /// </summary>
    private static string? Search<TState>(IReadOnlyList<Operation<TState>> history, TState initial, bool prefersKnown)
        where TState : struct
    {
        // Operations with a known outcome come first, so that the search tries the others only when it is stuck.
        var operations = history.OrderBy(static operation => operation.End is null).ThenBy(static operation => operation.Start).ToArray();
        var known = operations.Count(static operation => operation.End is not null);
        var tried = new HashSet<(BigInteger Done, TState State)>();
        var open = new PriorityQueue<(BigInteger Done, TState State, int Known), (int Unknown, int Age)>();
        open.Enqueue((BigInteger.Zero, initial, 0), default);
        var (furthest, steps) = ((Done: BigInteger.Zero, State: initial, Known: 0), 0);
        while (open.TryDequeue(out var at, out var rank))
        {
            if (at.Known == known)
            {
                return null;
            }

            furthest = at.Known > furthest.Known ? at : furthest;
            if (++steps > MaximumSteps)
            {
                return $"{Undecided} after {MaximumSteps} steps. {Describe(operations, furthest.Done, furthest.State)}";
            }

            var firstEnd = FirstEnd(operations, at.Done, known);

            // In reverse, because the last one pushed is tried first.
            for (var i = operations.Length - 1; i >= 0; i--)
            {
                if (operations[i].Start > firstEnd || IsDone(at.Done, i) || operations[i].Apply(at.State) is not { } next)
                {
                    continue;
                }

                var done = at.Done | (BigInteger.One << i);
                if (tried.Add((done, next)))
                {
                    var unknown = rank.Unknown + (prefersKnown && i >= known ? 1 : 0);
                    open.Enqueue((done, next, at.Known + (i < known ? 1 : 0)), (unknown, -tried.Count));
                }
            }
        }

        return $"Not linearizable. {Describe(operations, furthest.Done, furthest.State)}";
    }

    private static bool IsDone(BigInteger done, int index) => !((done >> index) & BigInteger.One).IsZero;

    private static TimeSpan FirstEnd<TState>(Operation<TState>[] operations, BigInteger done, int known)
        where TState : struct
    {
        var first = TimeSpan.MaxValue;
        for (var i = 0; i < known; i++)
        {
            if (operations[i].End < first && !IsDone(done, i))
            {
                first = operations[i].End!.Value;
            }
        }

        return first;
    }

    private static string Describe<TState>(Operation<TState>[] operations, BigInteger done, TState state)
        where TState : struct
    {
        var rest = operations.Where((_, index) => !IsDone(done, index)).OrderBy(static operation => operation.Start).Take(12);
        return $"{operations.Count(static operation => operation.End is not null)} operations; the longest order ends in {state}, and none of these can follow: "
            + string.Concat(
                rest.Select(static operation => $"\n  {operation.Start} to {operation.End?.ToString() ?? "?"}: {operation.Text}")
            );
    }
}
