using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>Hashes.</summary>
internal static class HashCommands
{
    public static readonly Command[] All =
    [
        new("hset", -4, static call => SetAsync(call, isCounted: true), 1, 1, 1, IsWrite: true),
        new("hmset", -4, static call => SetAsync(call, isCounted: false), 1, 1, 1, IsWrite: true),
        new(
            "hsetnx",
            4,
            static call =>
                call.ChangeAsync<HashValue>(hash => hash.Fields.TryAdd(call[2], call[3]) ? (true, Reply.One) : (false, Reply.Zero)),
            1,
            1,
            1,
            IsWrite: true
        ),
        new("hget", 3, static async call => (await ReadAsync(call).ConfigureAwait(false)).Single(), 1, 1, 1),
        new("hmget", -3, static async call => Reply.Array(await ReadAsync(call).ConfigureAwait(false)), 1, 1, 1),
        new(
            "hgetall",
            2,
            static call =>
                ListAsync(call, static hash =>
                    Reply.Map([.. hash.Fields.SelectMany(static field => new[] { Reply.Of(field.Key), Reply.Of(field.Value) })])
                ),
            1,
            1,
            1
        ),
        new("hkeys", 2, static call => ListAsync(call, static hash => Reply.Array(hash.Fields.Keys)), 1, 1, 1),
        new("hvals", 2, static call => ListAsync(call, static hash => Reply.Array(hash.Fields.Values)), 1, 1, 1),
        new("hlen", 2, static call => ListAsync(call, static hash => Reply.Of(hash.Fields.Count)), 1, 1, 1),
        new("hexists", 3, static call => ListAsync(call, hash => Reply.Of(hash.Fields.ContainsKey(call[2]))), 1, 1, 1),
        new(
            "hstrlen",
            3,
            static call => ListAsync(call, hash => Reply.Of(hash.Fields.TryGetValue(call[2], out var value) ? value.Length : 0)),
            1,
            1,
            1
        ),
        new(
            "hdel",
            -3,
            static call => call.ChangeAsync<HashValue>(hash => Count(call.From(2).ToArray().Count(hash.Fields.Remove))),
            1,
            1,
            1,
            IsWrite: true
        ),
        new("hincrby", 4, IncrementAsync, 1, 1, 1, IsWrite: true),
        new("hincrbyfloat", 4, IncrementByFloatAsync, 1, 1, 1, IsWrite: true),
        new(
            "hscan",
            -3,
            static call =>
                Scans.RunAsync<HashValue>(call, static hash =>
                    hash.Fields.Select(static field => (field.Key, (ReadOnlyMemory<byte>?)field.Value))
                ),
            1,
            1,
            1
        ),
    ];

    private static ValueTask<Reply> SetAsync(CommandCall call, bool isCounted)
    {
        if (call.Count % 2 != 0)
        {
            throw RedisException.WrongCount(call.Command.Name);
        }

        var set = Enumerable.Range(0, (call.Count - 2) / 2).Select(i => (Field: call[2 + (2 * i)], Value: call[3 + (2 * i)])).ToArray();
        return SharedSession.TryRead(set, call.Store.Now) is { } session
            ? StoreAsync(session)
            : call.ChangeAsync<HashValue>(hash =>
            {
                var before = hash.Fields.Count;
                foreach (var (field, value) in set)
                {
                    hash.Fields[field] = value;
                }

                return (true, isCounted ? Reply.Of(hash.Fields.Count - before) : Reply.Ok);
            });

        async ValueTask<Reply> StoreAsync(SharedSession session)
        {
            await call
                .Store.TryWriteAsync(
                    call[1],
                    DistCache.Protocol.ChangeCondition.Always,
                    default,
                    new StringValue(session.Data),
                    session.Remaining
                )
                .ConfigureAwait(false);
            return isCounted ? Reply.Of(SharedSession.Fields) : Reply.Ok;
        }
    }

    private static async ValueTask<Reply[]> ReadAsync(CommandCall call)
    {
        var entry = await call.Store.ReadAsync(call[1]).ConfigureAwait(false);
        if (
            entry.Value is StringValue text
            && SharedSession.TryAnswer(call.From(2), text.Bytes, entry.Remaining, call.Store.Now) is { } session
        )
        {
            return session;
        }

        var hash = CommandCall.Expect<HashValue>(entry.Value);
        return
        [
            .. call.From(2)
                .ToArray()
                .Select(field => hash?.Fields.TryGetValue(field, out var value) == true ? Reply.Of(value) : Reply.Null),
        ];
    }

    private static async ValueTask<Reply> ListAsync(CommandCall call, Func<HashValue, Reply> list) =>
        list(await call.ReadAsync<HashValue>().ConfigureAwait(false) ?? new HashValue());

    private static ValueTask<Reply> IncrementAsync(CommandCall call)
    {
        var by = call.Number(3);
        return call.ChangeAsync<HashValue>(hash =>
        {
            var number = 0L;
            if (hash.Fields.TryGetValue(call[2], out var text) && !CommandCall.TryParse(text.Span, out number))
            {
                throw new RedisException("ERR hash value is not an integer");
            }

            var sum = unchecked(number + by);
            if (((number ^ sum) & (by ^ sum)) < 0)
            {
                throw RedisException.Overflow;
            }

            hash.Fields[call[2]] = Reply.Of(sum.ToString(System.Globalization.CultureInfo.InvariantCulture)).Bytes;
            return (true, Reply.Of(sum));
        });
    }

    private static ValueTask<Reply> IncrementByFloatAsync(CommandCall call)
    {
        var by = call.Score(3) is var number && double.IsFinite(number) ? number : throw new RedisException("ERR value is NaN or Infinity");
        return call.ChangeAsync<HashValue>(hash =>
        {
            var sum = StringCommands.Add(
                hash.Fields.TryGetValue(call[2], out var text) ? text : default(ReadOnlyMemory<byte>?),
                by,
                "ERR hash value is not a float"
            );
            hash.Fields[call[2]] = sum;
            return (true, Reply.Of(sum));
        });
    }

    private static (bool HasChanged, Reply Reply) Count(int count) => (count > 0, Reply.Of(count));
}
