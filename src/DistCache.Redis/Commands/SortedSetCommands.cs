using DistCache.Redis.Protocol;
using DistCache.Redis.Values;
using Scored = System.Collections.Generic.KeyValuePair<System.ReadOnlyMemory<byte>, double>;

namespace DistCache.Redis.Commands;

/// <summary>Sorted sets.</summary>
internal static class SortedSetCommands
{
    private const string RangeProblem = "ERR min or max is not a float";

    public static readonly Command[] All =
    [
        new("zadd", -4, AddAsync, 1, 1, 1, IsWrite: true),
        new("zincrby", 4, IncrementAsync, 1, 1, 1, IsWrite: true),
        new(
            "zrem",
            -3,
            static call => call.ChangeAsync<SortedSetValue>(set => Count(call.From(2).ToArray().Count(set.Scores.Remove))),
            1,
            1,
            1,
            IsWrite: true
        ),
        new("zcard", 2, static call => ReadAsync(call, static set => Reply.Of(set.Scores.Count)), 1, 1, 1),
        new("zscore", 3, static call => ReadAsync(call, set => ScoreOf(set, call[2])), 1, 1, 1),
        new(
            "zmscore",
            -3,
            static call => ReadAsync(call, set => Reply.Array([.. call.From(2).ToArray().Select(member => ScoreOf(set, member))])),
            1,
            1,
            1
        ),
        new("zrank", 3, static call => RankAsync(call, isReverse: false), 1, 1, 1),
        new("zrevrank", 3, static call => RankAsync(call, isReverse: true), 1, 1, 1),
        new("zcount", 4, CountAsync, 1, 1, 1),
        new("zrange", -4, RangeAsync, 1, 1, 1),
        new("zrevrange", -4, static call => RangeByRankAsync(call, isReverse: true), 1, 1, 1),
        new("zrangebyscore", -4, static call => RangeByScoreAsync(call, isReverse: false), 1, 1, 1),
        new("zrevrangebyscore", -4, static call => RangeByScoreAsync(call, isReverse: true), 1, 1, 1),
        new("zremrangebyscore", 4, RemoveByScoreAsync, 1, 1, 1, IsWrite: true),
        new("zremrangebyrank", 4, RemoveByRankAsync, 1, 1, 1, IsWrite: true),
        new("zpopmin", -2, static call => PopAsync(call, isLowest: true), 1, 1, 1, IsWrite: true),
        new("zpopmax", -2, static call => PopAsync(call, isLowest: false), 1, 1, 1, IsWrite: true),
        new(
            "zscan",
            -3,
            static call =>
                Scans.RunAsync<SortedSetValue>(call, static set =>
                    set.InOrder().Select(static pair => (pair.Key, (ReadOnlyMemory<byte>?)Reply.Of(RespWriter.ToText(pair.Value)).Bytes))
                ),
            1,
            1,
            1
        ),
    ];

    private static (bool HasChanged, Reply Reply) Count(int count) => (count > 0, Reply.Of(count));

    private static async ValueTask<Reply> ReadAsync(CommandCall call, Func<SortedSetValue, Reply> read) =>
        read(await call.ReadAsync<SortedSetValue>().ConfigureAwait(false) ?? new SortedSetValue());

    private static Reply ScoreOf(SortedSetValue set, ReadOnlyMemory<byte> member) =>
        set.Scores.TryGetValue(member, out var score) ? Reply.Of(score) : Reply.Null;

    private static ValueTask<Reply> AddAsync(CommandCall call)
    {
        var (isNew, exists, isHigher, isLower, countsChanged, isIncrement, first) = (false, false, false, false, false, false, 2);
        for (; first < call.Count; first++)
        {
            if (call.Is(first, "NX"))
            {
                isNew = true;
            }
            else if (call.Is(first, "XX"))
            {
                exists = true;
            }
            else if (call.Is(first, "GT"))
            {
                isHigher = true;
            }
            else if (call.Is(first, "LT"))
            {
                isLower = true;
            }
            else if (call.Is(first, "CH"))
            {
                countsChanged = true;
            }
            else if (call.Is(first, "INCR"))
            {
                isIncrement = true;
            }
            else
            {
                break;
            }
        }

        var pairs = call.Count - first;
        if (pairs == 0 || pairs % 2 != 0)
        {
            throw RedisException.Syntax;
        }

        if (isNew && exists)
        {
            throw new RedisException("ERR XX and NX options at the same time are not compatible");
        }

        if ((isHigher && isLower) || (isNew && (isHigher || isLower)))
        {
            throw new RedisException("ERR GT, LT, and/or NX options at the same time are not compatible");
        }

        if (isIncrement && pairs > 2)
        {
            throw new RedisException("ERR INCR option supports a single increment-element pair");
        }

        var added = Enumerable
            .Range(0, pairs / 2)
            .Select(i => (Score: call.Score(first + (2 * i)), Member: call[first + (2 * i) + 1]))
            .ToArray();
        return call.ChangeAsync<SortedSetValue>(set =>
        {
            var (news, changes, last) = (0, 0, (double?)null);
            foreach (var (score, member) in added)
            {
                var isPresent = set.Scores.TryGetValue(member, out var held);
                var next = isIncrement && isPresent ? held + score : score;
                if (double.IsNaN(next))
                {
                    throw new RedisException("ERR resulting score is not a number (NaN)");
                }

                if (isPresent ? isNew || (isHigher && next <= held) || (isLower && next >= held) : exists)
                {
                    continue;
                }

                news += isPresent ? 0 : 1;
                changes += !isPresent || next != held ? 1 : 0;
                last = set.Scores[member] = next;
            }

            return (
                changes > 0,
                isIncrement
                    ? last is { } sum
                        ? Reply.Of(sum)
                        : Reply.Null
                    : Reply.Of(countsChanged ? changes : news)
            );
        });
    }

    private static ValueTask<Reply> IncrementAsync(CommandCall call)
    {
        var by = call.Score(2);
        return call.ChangeAsync<SortedSetValue>(set =>
        {
            var sum = set.Scores.GetValueOrDefault(call[3]) + by;
            set.Scores[call[3]] = double.IsNaN(sum) ? throw new RedisException("ERR resulting score is not a number (NaN)") : sum;
            return (true, Reply.Of(sum));
        });
    }

    private static ValueTask<Reply> RankAsync(CommandCall call, bool isReverse) => ReadAsync(call, set =>
        {
            var order = set.InOrder();
            var rank = order.FindIndex(pair => BytesComparer.Instance.Equals(pair.Key, call[2]));
            return rank < 0 ? Reply.Null : Reply.Of(isReverse ? order.Count - 1 - rank : rank);
        });

    private static ValueTask<Reply> CountAsync(CommandCall call)
    {
        var range = ScoreRange.Read(call, 2, 3);
        return ReadAsync(call, set => Reply.Of(set.Scores.Values.Count(range.Contains)));
    }

    private static ValueTask<Reply> RangeAsync(CommandCall call)
    {
        var (byScore, isReverse) = (false, false);
        for (var i = 4; i < call.Count; i++)
        {
            byScore |= call.Is(i, "BYSCORE");
            isReverse |= call.Is(i, "REV");
            if (call.Is(i, "BYLEX"))
            {
                throw new RedisException("ERR BYLEX is not supported by DistCache");
            }
        }

        return byScore ? RangeByScoreAsync(call, isReverse) : RangeByRankAsync(call, isReverse);
    }

    private static ValueTask<Reply> RangeByRankAsync(CommandCall call, bool isReverse)
    {
        var (from, to) = (call.Index(2), call.Index(3));
        var (hasScores, limit) = ReadOptions(call);
        return limit is not null
            ? throw new RedisException("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
            : ReadAsync(call, set =>
            {
                var order = set.InOrder();
                if (isReverse)
                {
                    order.Reverse();
                }

                var (start, length) = Ranges.Cut(order.Count, from, to);
                return List(call, order.GetRange(start, length), hasScores);
            });
    }

    private static ValueTask<Reply> RangeByScoreAsync(CommandCall call, bool isReverse)
    {
        var (hasScores, limit) = ReadOptions(call);
        var range = isReverse ? ScoreRange.Read(call, 3, 2) : ScoreRange.Read(call, 2, 3);
        return ReadAsync(call, set =>
        {
            var order = set.InOrder();
            if (isReverse)
            {
                order.Reverse();
            }

            var found = order.Where(pair => range.Contains(pair.Value));
            var (skip, take) = limit ?? (0, -1);
            found = skip < 0 ? [] : found.Skip(skip);
            return List(call, [.. take < 0 ? found : found.Take(take)], hasScores);
        });
    }

    private static (bool HasScores, (int Skip, int Take)? Limit) ReadOptions(CommandCall call)
    {
        var (hasScores, limit) = (false, ((int, int)?)null);
        for (var i = 4; i < call.Count; i++)
        {
            if (call.Is(i, "WITHSCORES"))
            {
                hasScores = true;
            }
            else if (call.Is(i, "LIMIT") && i + 2 < call.Count)
            {
                limit = (call.Index(i + 1), call.Index(i + 2));
                i += 2;
            }
            else if (call.Command.Name != "zrange" || (!call.Is(i, "BYSCORE") && !call.Is(i, "REV")))
            {
                throw RedisException.Syntax;
            }
        }

        return (hasScores, limit);
    }

    private static ValueTask<Reply> RemoveByScoreAsync(CommandCall call)
    {
        var range = ScoreRange.Read(call, 2, 3);
        return call.ChangeAsync<SortedSetValue>(set =>
            Count(set.Scores.Where(pair => range.Contains(pair.Value)).Select(static pair => pair.Key).ToArray().Count(set.Scores.Remove))
        );
    }

    private static ValueTask<Reply> RemoveByRankAsync(CommandCall call)
    {
        var (from, to) = (call.Index(2), call.Index(3));
        return call.ChangeAsync<SortedSetValue>(set =>
        {
            var order = set.InOrder();
            var (start, length) = Ranges.Cut(order.Count, from, to);
            return Count(order.GetRange(start, length).Count(pair => set.Scores.Remove(pair.Key)));
        });
    }

    private static ValueTask<Reply> PopAsync(CommandCall call, bool isLowest)
    {
        var count =
            call.Count == 2 ? 1
            : call.Count > 3 ? throw RedisException.Syntax
            : call.PositiveIndex(2);
        return call.ChangeAsync<SortedSetValue>(set =>
        {
            var order = set.InOrder();
            if (!isLowest)
            {
                order.Reverse();
            }

            var popped = order.GetRange(0, Math.Min(count, order.Count));
            popped.ForEach(pair => set.Scores.Remove(pair.Key));
            return (popped.Count > 0, call.Count == 2 ? Flat(popped) : List(call, popped, hasScores: true));
        });
    }

    private static Reply Flat(List<Scored> pairs) =>
        Reply.Array([.. pairs.SelectMany(static pair => new[] { Reply.Of(pair.Key), Reply.Of(pair.Value) })]);

    /// <summary>RESP3 returns a nested array for each member and its score; RESP2 returns one flat array.</summary>
    private static Reply List(CommandCall call, List<Scored> pairs, bool hasScores) =>
        !hasScores ? Reply.Array(pairs.Select(static pair => pair.Key))
        : call.IsResp3 ? Reply.Array([.. pairs.Select(static pair => Reply.Array([Reply.Of(pair.Key), Reply.Of(pair.Value)]))])
        : Flat(pairs);

    /// <summary>A range of scores. A <c>(</c> before a limit makes the limit exclusive.</summary>
    private readonly record struct ScoreRange(double Low, bool IsLowOut, double High, bool IsHighOut)
    {
        public static ScoreRange Read(CommandCall call, int low, int high)
        {
            var (from, isFromOut) = ReadLimit(call[low].Span);
            var (to, isToOut) = ReadLimit(call[high].Span);
            return new ScoreRange(from, isFromOut, to, isToOut);
        }

        public bool Contains(double score) => (IsLowOut ? score > Low : score >= Low) && (IsHighOut ? score < High : score <= High);

        private static (double Limit, bool IsOut) ReadLimit(ReadOnlySpan<byte> text)
        {
            var isOut = text.StartsWith("("u8);
            return CommandCall.TryParseDouble(isOut ? text[1..] : text, out var limit)
                ? (limit, isOut)
                : throw new RedisException(RangeProblem);
        }
    }
}
