using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary><c>HSCAN</c>, <c>SSCAN</c> and <c>ZSCAN</c>. A collection is one entry, so the first call returns all of it.</summary>
internal static class Scans
{
    public static async ValueTask<Reply> RunAsync<T>(
        CommandCall call,
        Func<T, IEnumerable<(ReadOnlyMemory<byte> Member, ReadOnlyMemory<byte>? Value)>> membersOf
    )
        where T : RedisValue
    {
        // Errors come in the order of Redis: cursor, type, options.
        if (!ulong.TryParse(call.Text(2), System.Globalization.CultureInfo.InvariantCulture, out _))
        {
            throw new RedisException("ERR invalid cursor");
        }

        if (await call.ReadAsync<T>().ConfigureAwait(false) is not { } collection)
        {
            return Reply.Array([Reply.Of("0"), Reply.Empty]);
        }

        GlobPattern? pattern = null;
        for (var i = 3; i < call.Count; i += 2)
        {
            if (i + 1 == call.Count || !(call.Is(i, "MATCH") || (call.Is(i, "COUNT") && call.Number(i + 1) > 0)))
            {
                throw RedisException.Syntax;
            }

            pattern = call.Is(i, "MATCH") ? new GlobPattern(call[i + 1]) : pattern;
        }

        var found = membersOf(collection)
            .Where(member => pattern?.Matches(member.Member.Span) != false)
            .SelectMany(static member => member.Value is { } value ? new[] { member.Member, value } : [member.Member]);
        return Reply.Array([Reply.Of("0"), Reply.Array(found)]);
    }
}
