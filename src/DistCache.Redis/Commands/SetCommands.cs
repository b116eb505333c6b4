using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>Sets.</summary>
internal static class SetCommands
{
    public static readonly Command[] All =
    [
        new(
            "sadd",
            -3,
            static call => call.ChangeAsync<SetValue>(set => Count(call.From(2).ToArray().Count(set.Members.Add))),
            1,
            1,
            1,
            IsWrite: true
        ),
        new(
            "srem",
            -3,
            static call => call.ChangeAsync<SetValue>(set => Count(call.From(2).ToArray().Count(set.Members.Remove))),
            1,
            1,
            1,
            IsWrite: true
        ),
        new("smembers", 2, static call => ReadAsync(call, static set => Reply.Set(set.Members)), 1, 1, 1),
        new("scard", 2, static call => ReadAsync(call, static set => Reply.Of(set.Members.Count)), 1, 1, 1),
        new("sismember", 3, static call => ReadAsync(call, set => Reply.Of(set.Members.Contains(call[2]))), 1, 1, 1),
        new(
            "smismember",
            -3,
            static call =>
                ReadAsync(call, set => Reply.Array([.. call.From(2).ToArray().Select(member => Reply.Of(set.Members.Contains(member)))])),
            1,
            1,
            1
        ),
        new("spop", -2, PopAsync, 1, 1, 1, IsWrite: true),
        new(
            "sscan",
            -3,
            static call =>
                Scans.RunAsync<SetValue>(call, static set => set.Members.Select(static member => (member, (ReadOnlyMemory<byte>?)null))),
            1,
            1,
            1
        ),
    ];

    private static (bool HasChanged, Reply Reply) Count(int count) => (count > 0, Reply.Of(count));

    private static async ValueTask<Reply> ReadAsync(CommandCall call, Func<SetValue, Reply> read) =>
        read(await call.ReadAsync<SetValue>().ConfigureAwait(false) ?? new SetValue());

    private static ValueTask<Reply> PopAsync(CommandCall call)
    {
        if (call.Count > 3)
        {
            throw RedisException.Syntax;
        }

        var count = call.Count == 2 ? 1 : call.PositiveIndex(2);
        return call.ChangeAsync<SetValue>(set =>
        {
            var members = set.Members.ToArray();
            Random.Shared.Shuffle(members);
            var popped = members.AsSpan(0, Math.Min(count, members.Length)).ToArray();
            set.Members.ExceptWith(popped);
            return (
                popped.Length > 0,
                call.Count == 3 ? Reply.Set(popped)
                : popped.Length == 1 ? Reply.Of(popped[0])
                : Reply.Null
            );
        });
    }
}
