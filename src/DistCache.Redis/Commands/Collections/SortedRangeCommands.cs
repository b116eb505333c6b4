using DistCache.Redis.Protocol;
using DistCache.Redis.Values;
using static DistCache.Redis.Commands.Command;

namespace DistCache.Redis.Commands;

/// <summary>The commands about a range of a sorted set: by rank, by score, or by member (<c>BYLEX</c>).</summary>
internal static class SortedRangeCommands
{
    public static readonly Command[] All =
    [
        Reading("zrange", -4, static call => ListAsync(call, by: null, isReverse: null)),
        Reading("zrevrange", -4, static call => ListAsync(call, By.Rank, isReverse: true)),
        Reading("zrangebyscore", -4, static call => ListAsync(call, By.Score, isReverse: false)),
        Reading("zrevrangebyscore", -4, static call => ListAsync(call, By.Score, isReverse: true)),
        Reading("zrangebylex", -4, static call => ListAsync(call, By.Member, isReverse: false)),
        Reading("zrevrangebylex", -4, static call => ListAsync(call, By.Member, isReverse: true)),
        Writing("zrangestore", -5, StoreAsync, lastKey: 2),
        Reading("zcount", 4, static call => CountAsync(call, By.Score)),
        Reading("zlexcount", 4, static call => CountAsync(call, By.Member)),
        Writing("zremrangebyrank", 4, static call => RemoveAsync(call, By.Rank)),
        Writing("zremrangebyscore", 4, static call => RemoveAsync(call, By.Score)),
        Writing("zremrangebylex", 4, static call => RemoveAsync(call, By.Member)),
    ];

    /// <summary>Finds the indexes of a range.</summary>
    private delegate (int Start, int Length) RangeFinder(SortedSetValue set);

    private enum By
    {
        Rank,
        Score,
        Member,
    }

    private static ValueTask<Reply> ListAsync(CommandCall call, By? by, bool? isReverse)
    {
        var query = Query.Read(call, 2, by, isReverse);
        return call.InspectAsync<SortedSetValue>(set => SortedSetCommands.List(call, query.Run(set), query.HasScores));
    }

    private static ValueTask<Reply> StoreAsync(CommandCall call)
    {
        var query = Query.Read(call, 3, by: null, isReverse: null);
        return new SourceKeys(call, 2, 1).StoreAsync(call[1], values =>
        {
            var result = new SortedSetValue { Memory = call.Store.Memory };
            result.Set([.. query.Run(CommandCall.Expect<SortedSetValue>(values[0]) ?? new SortedSetValue())]);
            return (result, result.Count);
        });
    }

    private static ValueTask<Reply> CountAsync(CommandCall call, By by)
    {
        var find = ReadRange(call, 2, by, isReverse: false);
        return call.InspectAsync<SortedSetValue>(set => Reply.Of(find(set).Length));
    }

    private static ValueTask<Reply> RemoveAsync(CommandCall call, By by)
    {
        var find = ReadRange(call, 2, by, isReverse: false);
        return call.CountChangesAsync<SortedSetValue>(set =>
        {
            var (start, length) = find(set);
            set.Apply(new Edit(start, length));
            return length;
        });
    }

    /// <summary>Reads the two limits from position <paramref name="at"/> on. In reverse, the higher limit comes first.</summary>
    private static RangeFinder ReadRange(CommandCall call, int at, By by, bool isReverse)
    {
        if (by == By.Rank)
        {
            var (from, to) = (call.Index(at), call.Index(at + 1));
            return set =>
            {
                var (start, length) = Ranges.Cut(set.Count, from, to);
                return (isReverse ? set.Count - start - length : start, length);
            };
        }

        var low = ReadLimit(call[isReverse ? at + 1 : at], by, isHigh: false);
        var high = ReadLimit(call[isReverse ? at : at + 1], by, isHigh: true);
        return set =>
        {
            var start = low(set);
            return (start, Math.Max(0, high(set) - start));
        };
    }

    /// <summary>Returns a function that counts the members below a limit. A <c>(</c> before the limit makes it exclusive.</summary>
    private static Func<SortedSetValue, int> ReadLimit(ReadOnlyMemory<byte> text, By by, bool isHigh)
    {
        var isExclusive = text.Span.StartsWith("("u8);
        var isEqualBelow = isHigh != isExclusive;
        if (by == By.Score)
        {
            // Redis reads an empty limit as 0.
            var number = text.Span[(isExclusive ? 1 : 0)..];
            return CommandCall.TryParseRounded(number.IsEmpty ? "0"u8 : number, out var score)
                ? set => set.CountWhile(index => IsBelow(set.ScoreAt(index).CompareTo(score)))
                : throw new RedisException("ERR min or max is not a float");
        }

        return text.Span switch
        {
            [(byte)'-'] => static _ => 0,
            [(byte)'+'] => static set => set.Count,
            [(byte)'(' or (byte)'[', ..] => set =>
                set.CountWhile(index => IsBelow(set.PeekMember(index).SequenceCompareTo(text.Span[1..]))),
            _ => throw new RedisException("ERR min or max not valid string range item"),
        };

        bool IsBelow(int order) => order < 0 || (order == 0 && isEqualBelow);
    }

    /// <summary><c>start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]</c></summary>
    private sealed record Query(RangeFinder Find, bool IsReverse, int Offset, int Count, bool HasScores)
    {
        /// <summary>Options may choose the kind and the direction only if the command's name has left them open.</summary>
        public static Query Read(CommandCall call, int at, By? by, bool? isReverse)
        {
            var (hasScores, offset, count) = (false, 0, -1);
            for (var i = at + 2; i < call.Count; i++)
            {
                switch (call.Word(i))
                {
                    case "WITHSCORES" when !call.Command.IsWrite:
                        hasScores = true;
                        break;
                    case "LIMIT" when i + 2 < call.Count:
                        (offset, count) = (call.Index(++i), call.Index(++i));
                        break;
                    case "REV" when isReverse is null:
                        isReverse = true;
                        break;
                    case "BYSCORE" or "BYLEX" when by is null:
                        by = call.Is(i, "BYSCORE") ? By.Score : By.Member;
                        break;
                    default:
                        throw RedisException.Syntax;
                }
            }

            by ??= By.Rank;
            if (by == By.Rank && count != -1)
            {
                throw new RedisException("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
            }

            return by == By.Member && hasScores
                ? throw new RedisException("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
                : new(ReadRange(call, at, by.Value, isReverse == true), isReverse == true, by == By.Rank ? 0 : offset, count, hasScores);
        }

        public IEnumerable<Element> Run(SortedSetValue set)
        {
            var (start, length) = Find(set);
            var ranks = Enumerable.Range(0, Offset < 0 ? 0 : length).Skip(Offset).Take(Count < 0 ? length : Count);
            return ranks.Select(rank => set.ElementAt(start + (IsReverse ? length - 1 - rank : rank)));
        }
    }
}
