using System.Globalization;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>Strings and counters.</summary>
internal static class StringCommands
{
    public static readonly Command[] All =
    [
        new("get", 2, static async call => Reply.Of((await call.ReadAsync<StringValue>().ConfigureAwait(false))?.Bytes), 1, 1, 1),
        new("set", -3, SetAsync, 1, 1, 1, IsWrite: true),
        new(
            "setnx",
            3,
            static async call =>
                Reply.Of(
                    await call
                        .Store.TryWriteAsync(call[1], ChangeCondition.Absent, default, new StringValue(call[2]), RemainingTime.Unlimited)
                        .ConfigureAwait(false)
                ),
            1,
            1,
            1,
            IsWrite: true
        ),
        new("setex", 4, static call => SetForAsync(call, 1_000), 1, 1, 1, IsWrite: true),
        new("psetex", 4, static call => SetForAsync(call, 1), 1, 1, 1, IsWrite: true),
        new("getset", 3, static call => ReplaceAsync(call, new StringValue(call[2]), RemainingTime.Unlimited), 1, 1, 1, IsWrite: true),
        new("getdel", 2, static call => ReplaceAsync(call, next: null, remaining: null), 1, 1, 1, IsWrite: true),
        new("getex", -2, GetAndExpireAsync, 1, 1, 1, IsWrite: true),
        new("mget", -2, GetManyAsync, 1, -1, 1),
        new("mset", -3, SetManyAsync, 1, -1, 2, IsWrite: true),
        new("append", 3, AppendAsync, 1, 1, 1, IsWrite: true),
        new(
            "strlen",
            2,
            static async call => Reply.Of((await call.ReadAsync<StringValue>().ConfigureAwait(false))?.Bytes.Length ?? 0),
            1,
            1,
            1
        ),
        new("getrange", 4, GetRangeAsync, 1, 1, 1),
        new("incr", 2, static call => IncrementAsync(call, 1), 1, 1, 1, IsWrite: true),
        new("decr", 2, static call => IncrementAsync(call, -1), 1, 1, 1, IsWrite: true),
        new("incrby", 3, static call => IncrementAsync(call, call.Number(2)), 1, 1, 1, IsWrite: true),
        new(
            "decrby",
            3,
            static call =>
                IncrementAsync(
                    call,
                    call.Number(2) is var by and not long.MinValue ? -by : throw new RedisException("ERR decrement would overflow")
                ),
            1,
            1,
            1,
            IsWrite: true
        ),
        new("incrbyfloat", 3, IncrementByFloatAsync, 1, 1, 1, IsWrite: true),
    ];

    private static async ValueTask<Reply> SetAsync(CommandCall call)
    {
        var (value, remaining) = (new StringValue(call[2]), (RemainingTime?)RemainingTime.Unlimited);
        var (isNew, exists, returnsOld, hasTime) = (false, false, false, false);
        ReadOnlyMemory<byte>? equal = null;
        var mustEqual = true;
        for (var i = 3; i < call.Count; i++)
        {
            if (call.Is(i, "NX") && !exists && equal is null)
            {
                isNew = true;
            }
            else if (call.Is(i, "XX") && !isNew && equal is null)
            {
                exists = true;
            }
            else if (call.Is(i, "GET"))
            {
                returnsOld = true;
            }
            else if (call.Is(i, "KEEPTTL") && !hasTime)
            {
                (remaining, hasTime) = (null, true);
            }
            else if ((call.Is(i, "IFEQ") || call.Is(i, "IFNE")) && i + 1 < call.Count && !isNew && !exists && equal is null)
            {
                (mustEqual, equal) = (call.Is(i, "IFEQ"), call[++i]);
            }
            else if (!hasTime && Lifetimes.TryRead(call, ref i, out var lifetime))
            {
                (remaining, hasTime) = (lifetime, true);
            }
            else
            {
                throw RedisException.Syntax;
            }
        }

        if (!returnsOld && equal is null && !exists)
        {
            var condition = isNew ? ChangeCondition.Absent : ChangeCondition.Always;
            return await call.Store.TryWriteAsync(call[1], condition, default, value, remaining).ConfigureAwait(false)
                ? Reply.Ok
                : Reply.Null;
        }

        return await call
            .Store.UpdateAsync(call[1], held =>
            {
                var old = returnsOld || equal is not null ? CommandCall.Expect<StringValue>(held.Value)?.Bytes : null;
                var isSet =
                    (!isNew || !held.Exists)
                    && (!exists || held.Exists)
                    && (
                        equal is not { } wanted
                        || (old is { } present && present.Span.SequenceEqual(wanted.Span) == mustEqual)
                        || (old is null && !mustEqual)
                    );
                return (
                    isSet ? new RedisUpdate(value, remaining) : null,
                    returnsOld ? Reply.Of(old)
                    : isSet ? Reply.Ok
                    : Reply.Null
                );
            })
            .ConfigureAwait(false);
    }

    private static async ValueTask<Reply> SetForAsync(CommandCall call, int unit)
    {
        var lifetime = Lifetimes.Of(call, 2, unit, isMoment: false);
        await call.Store.TryWriteAsync(call[1], ChangeCondition.Always, default, new StringValue(call[3]), lifetime).ConfigureAwait(false);
        return Reply.Ok;
    }

    private static ValueTask<Reply> ReplaceAsync(CommandCall call, StringValue? next, RemainingTime? remaining) =>
        call.Store.UpdateAsync(call[1], held =>
        {
            var old = CommandCall.Expect<StringValue>(held.Value)?.Bytes;
            return (held.Exists || next is not null ? new RedisUpdate(next, remaining) : null, Reply.Of(old));
        });

    private static ValueTask<Reply> GetAndExpireAsync(CommandCall call)
    {
        if (call.Count > 2 && !(call.Count == 3 && call.Is(2, "PERSIST")) && !(call.Count == 4 && Lifetimes.IsOption(call, 2)))
        {
            throw RedisException.Syntax;
        }

        return call.Store.UpdateAsync(call[1], held =>
        {
            // Redis validates the expiration argument only if the key holds a string.
            var (text, i) = (CommandCall.Expect<StringValue>(held.Value), 2);
            return (
                text is not null && call.Count > 2
                    ? new RedisUpdate(text, Lifetimes.TryRead(call, ref i, out var lifetime) ? lifetime : RemainingTime.Unlimited)
                    : null,
                Reply.Of(text?.Bytes)
            );
        });
    }

    private static async ValueTask<Reply> GetManyAsync(CommandCall call)
    {
        var reads = Enumerable.Range(1, call.Count - 1).Select(key => call.Store.ReadAsync(call[key]).AsTask()).ToArray();
        return Reply.Array([
            .. (await Task.WhenAll(reads).ConfigureAwait(false)).Select(static entry => Reply.Of((entry.Value as StringValue)?.Bytes)),
        ]);
    }

    private static async ValueTask<Reply> SetManyAsync(CommandCall call)
    {
        if (call.Count % 2 == 0)
        {
            throw RedisException.WrongCount(call.Command.Name);
        }

        // If a key is named twice, only its last value is written.
        var last = new Dictionary<ReadOnlyMemory<byte>, ReadOnlyMemory<byte>>(BytesComparer.Instance);
        for (var i = 1; i < call.Count; i += 2)
        {
            last[call[i]] = call[i + 1];
        }

        try
        {
            await Task.WhenAll(
                    last.Select(pair =>
                        call.Store.TryWriteAsync(
                                pair.Key,
                                ChangeCondition.Always,
                                default,
                                new StringValue(pair.Value),
                                RemainingTime.Unlimited
                            )
                            .AsTask()
                    )
                )
                .ConfigureAwait(false);
            return Reply.Ok;
        }
        catch (Exception exception) when (last.Count > 1 && exception is RedisException or DistCacheUnavailableException)
        {
            throw RedisException.Partly(exception);
        }
    }

    private static ValueTask<Reply> AppendAsync(CommandCall call) => call.Store.UpdateAsync(call[1], held =>
        {
            var old = CommandCall.Expect<StringValue>(held.Value)?.Bytes ?? default;
            return (
                new RedisUpdate(
                    new StringValue(new ReadOnlyMemory<byte>([.. old.Span, .. call[2].Span])),
                    held.Exists ? null : RemainingTime.Unlimited
                ),
                Reply.Of(old.Length + call[2].Length)
            );
        });

    private static async ValueTask<Reply> GetRangeAsync(CommandCall call)
    {
        var (from, to) = (call.Index(2), call.Index(3));
        var text = (await call.ReadAsync<StringValue>().ConfigureAwait(false))?.Bytes ?? default;

        // As in Redis, an end position before the start of the string selects the first byte. A list would return nothing.
        to = to < -text.Length && (from >= 0 || from <= to) ? 0 : to;
        return Reply.Of(
            Ranges.Cut(text.Length, from, to) is var (start, length) && length > 0
                ? text.Slice(start, length)
                : default(ReadOnlyMemory<byte>)
        );
    }

    private static async ValueTask<Reply> IncrementAsync(CommandCall call, long by)
    {
        if (await call.Store.IncrementAsync(call[1], by).ConfigureAwait(false) is { } sum)
        {
            return Reply.Of(sum);
        }

        await call.ReadAsync<StringValue>().ConfigureAwait(false);
        throw RedisException.NoInteger;
    }

    private static ValueTask<Reply> IncrementByFloatAsync(CommandCall call) => call.Store.UpdateAsync(call[1], held =>
        {
            var old = CommandCall.Expect<StringValue>(held.Value)?.Bytes;
            var text = Add(old, call.Score(2), "ERR value is not a valid float");
            return (new RedisUpdate(new StringValue(text), held.Exists ? null : RemainingTime.Unlimited), Reply.Of(text));
        });

    /// <summary>The sum as text; with as many digits as Redis keeps.</summary>
    public static ReadOnlyMemory<byte> Add(ReadOnlyMemory<byte>? text, double by, string problem)
    {
        var number = 0.0;
        if (text is { } held && !CommandCall.TryParseDouble(held.Span, out number))
        {
            throw new RedisException(problem);
        }

        // Use decimal arithmetic where possible, so that 0.1 + 0.2 is 0.3, as with the long doubles of Redis.
        var isSmall = Math.Abs(number) < 1e15 && Math.Abs(by) < 1e15;
        var sum = isSmall ? (double)((decimal)number + (decimal)by) : number + by;
        return double.IsFinite(sum)
            ? System.Text.Encoding.ASCII.GetBytes(
                isSmall
                    ? ((decimal)number + (decimal)by).ToString("0.#################", CultureInfo.InvariantCulture)
                    : RespWriter.ToText(sum)
            )
            : throw new RedisException("ERR increment would produce NaN or Infinity");
    }
}
