using DistCache.Redis.Protocol;
using DistCache.Redis.Values;
using static DistCache.Redis.Commands.Command;

namespace DistCache.Redis.Commands;

/// <summary>Unions, intersections and differences of sets and of sorted sets.</summary>
internal static class AlgebraCommands
{
    private const string LimitProblem = "ERR LIMIT can't be negative";

    public static readonly Command[] All =
    [
        .. CommandsOf("union", Operator.Union),
        .. CommandsOf("inter", Operator.Intersection),
        .. CommandsOf("diff", Operator.Difference),
        new("sintercard", -3, CountOfSetsAsync) { KeyCountAt = 1 },
        new("zintercard", -3, CountOfSortedSetsAsync) { KeyCountAt = 1 },
    ];

    private enum Operator
    {
        Union,
        Intersection,
        Difference,
    }

    private static Command[] CommandsOf(string name, Operator kind) =>
        [
            Reading($"s{name}", -2, call => ListSetAsync(call, kind), lastKey: -1),
            Writing($"s{name}store", -3, call => StoreSetAsync(call, kind), lastKey: -1),
            new($"z{name}", -3, call => ListSortedSetAsync(call, kind)) { KeyCountAt = 1 },
            Writing($"z{name}store", -4, call => StoreSortedSetAsync(call, kind)) with
            {
                KeyCountAt = 2,
            },
        ];

    private static async ValueTask<Reply> ListSetAsync(CommandCall call, Operator kind) =>
        Reply.Set(Combine(SetsOf(await new SourceKeys(call, 1, call.Count - 1).ReadAsync().ConfigureAwait(false)), kind));

    private static ValueTask<Reply> StoreSetAsync(CommandCall call, Operator kind) =>
        new SourceKeys(call, 2, call.Count - 2).StoreAsync(call[1], values =>
        {
            var set = new SetValue { Memory = call.Store.Memory };
            return (set, set.Add(Combine(SetsOf(values), kind)));
        });

    private static async ValueTask<Reply> CountOfSetsAsync(CommandCall call)
    {
        var keys = call.AtLeast(1, 1, "ERR numkeys should be greater than 0");
        var limit =
            keys <= call.Count - 2
                ? ReadLimit(call, 2 + keys)
                : throw new RedisException("ERR Number of keys can't be greater than number of args");
        var sets = SetsOf(await new SourceKeys(call, 2, keys).ReadAsync().ConfigureAwait(false));
        return Reply.Of(Math.Min(limit, Combine(sets, Operator.Intersection).Length));
    }

    private static async ValueTask<Reply> CountOfSortedSetsAsync(CommandCall call)
    {
        var sets = AnySetsOf(await CountedKeysOf(call).ReadAsync().ConfigureAwait(false));
        return Reply.Of(Math.Min(ReadLimit(call, 2 + sets.Length), Combine(sets, Operator.Intersection).Length));
    }

    private static int ReadLimit(CommandCall call, int from)
    {
        var limit = 0;
        for (var i = from; i < call.Count; i += 2)
        {
            limit = call.Is(i, "LIMIT") && i + 1 < call.Count ? call.AtLeast(0, i + 1, LimitProblem) : throw RedisException.Syntax;
        }

        return limit == 0 ? int.MaxValue : limit;
    }

    private static async ValueTask<Reply> ListSortedSetAsync(CommandCall call, Operator kind)
    {
        var sets = AnySetsOf(await CountedKeysOf(call).ReadAsync().ConfigureAwait(false));
        var options = ScoreOptions.Read(call, sets.Length, kind);
        var result = CombineWithScores(sets, kind, options, call.Store.Memory);
        return SortedSetCommands.List(call, result.Indexes.Select(result.ElementAt), options.HasScores);
    }

    private static ValueTask<Reply> StoreSortedSetAsync(CommandCall call, Operator kind) =>
        CountedKeysOf(call)
            .StoreAsync(call[1], values =>
            {
                var result = CombineWithScores(AnySetsOf(values), kind, ScoreOptions.Read(call, values.Length, kind), call.Store.Memory);
                return (result, result.Count);
            });

    private static SourceKeys CountedKeysOf(CommandCall call)
    {
        var (first, count) = (call.Command.KeyCountAt + 1, call.Index(call.Command.KeyCountAt));
        return count < 1 ? throw new RedisException($"ERR at least 1 input key is needed for '{call.Command.Name}' command")
            : count > call.Count - first ? throw RedisException.Syntax
            : new SourceKeys(call, first, count);
    }

    private static CollectionValue[] SetsOf(RedisValue?[] values) => [.. values.Select(SetOf)];

    /// <summary>The commands of sorted sets also take plain sets, whose members have the score 1.</summary>
    private static CollectionValue[] AnySetsOf(RedisValue?[] values) =>
        [.. values.Select(static value => value as SortedSetValue ?? SetOf(value))];

    private static CollectionValue SetOf(RedisValue? value) => CommandCall.Expect<SetValue>(value) ?? new SetValue();

    private static ReadOnlyMemory<byte>[] Combine(CollectionValue[] sets, Operator kind)
    {
        var first = kind == Operator.Intersection ? sets.MinBy(static set => set.Count)! : sets[0];
        var members = first.Members.ToHashSet(BytesComparer.Instance);
        var bySpan = members.GetAlternateLookup<ReadOnlySpan<byte>>();
        foreach (var set in kind == Operator.Intersection ? sets.Where(set => set != first) : sets[1..])
        {
            // Only the members that a union adds are copied.
            switch (kind)
            {
                case Operator.Union:
                    members.UnionWith(set.Indexes.Where(index => !bySpan.Contains(set.PeekMember(index))).Select(set.MemberAt));
                    break;
                case Operator.Intersection:
                    members.IntersectWith(CommonWith(set));
                    break;
                default:
                    members.ExceptWith(CommonWith(set));
                    break;
            }
        }

        return [.. members];

        IEnumerable<ReadOnlyMemory<byte>> CommonWith(CollectionValue set)
        {
            foreach (var index in set.Indexes)
            {
                if (bySpan.TryGetValue(set.PeekMember(index), out var member))
                {
                    yield return member;
                }
            }
        }
    }

    private static SortedSetValue CombineWithScores(CollectionValue[] sets, Operator kind, ScoreOptions options, CommandMemory memory)
    {
        var usedBytes = memory.UsedBytes;
        var members = Combine(sets, kind);
        memory.Take((long)members.Length * CommandMemory.ItemBytes);
        var scores = members.ToDictionary(static member => member, static _ => (double?)null, BytesComparer.Instance);
        var bySpan = scores.GetAlternateLookup<ReadOnlySpan<byte>>();

        // Redis adds the scores from the smallest set to the largest, and the order affects the rounding.
        foreach (var (set, weight) in sets.Zip(options.Weights).OrderBy(static pair => pair.First.Count))
        {
            for (var index = 0; index < set.Count; index++)
            {
                if (bySpan.TryGetValue(set.PeekMember(index), out var held))
                {
                    var score = weight * (set is SortedSetValue sorted ? sorted.ScoreAt(index) : 1);
                    score = kind == Operator.Union ? OrZero(score) : score;
                    bySpan[set.PeekMember(index)] = OrZero(held is { } earlier ? options.Aggregate(earlier, score) : score);
                }
            }
        }

        var result = new SortedSetValue { Memory = memory };
        result.Set([.. scores.Select(static pair => new Element(pair.Key, Score: pair.Value!.Value))]);
        memory.Rewind(usedBytes + (2L * result.ToBytes().Length));
        return result;

        static double OrZero(double score) => double.IsNaN(score) ? 0 : score;
    }

    /// <summary><c>[WEIGHTS weight…] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]</c></summary>
    private sealed record ScoreOptions(double[] Weights, Func<double, double, double> Aggregate, bool HasScores)
    {
        public static ScoreOptions Read(CommandCall call, int keys, Operator kind)
        {
            var options = new ScoreOptions([.. Enumerable.Repeat(1.0, keys)], Sum, HasScores: false);
            for (var i = call.Command.KeyCountAt + 1 + keys; i < call.Count; i++)
            {
                switch (call.Word(i))
                {
                    case "WEIGHTS" when kind != Operator.Difference && i + keys < call.Count:
                        options = options with { Weights = [.. Enumerable.Range(i + 1, keys).Select(Weight)] };
                        i += keys;
                        break;
                    case "AGGREGATE" when kind != Operator.Difference && i + 1 < call.Count:
                        i++;
                        options = options with
                        {
                            Aggregate =
                                call.Is(i, "SUM") ? Sum
                                : call.IsFirstOf(i, "MIN", "MAX") ? double.MinNumber
                                : double.MaxNumber,
                        };
                        break;
                    case "WITHSCORES" when !call.Command.IsWrite:
                        options = options with { HasScores = true };
                        break;
                    default:
                        throw RedisException.Syntax;
                }
            }

            return options;

            static double Sum(double left, double right) => left + right;

            double Weight(int index) =>
                CommandCall.TryParseDouble(call[index].Span, out var weight)
                    ? weight
                    : throw new RedisException("ERR weight value is not a float");
        }
    }
}
