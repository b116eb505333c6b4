using System.Globalization;
using DistCache.Entries;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary><c>HSCAN</c>, <c>SSCAN</c> and <c>ZSCAN</c>. A collection is one entry, so the first call returns all of it.</summary>
internal static class Scans
{
    /// <summary>Errors come in the order of Redis: cursor, type, options.</summary>
    public static ValueTask<Reply> RunAsync<T>(CommandCall call, Func<T, int, Reply>? valueOf = null)
        where T : CollectionValue, new() =>
        ulong.TryParse(call.Text(2), CultureInfo.InvariantCulture, out _)
            ? call.InspectAsync<T>(all => Reply.Array([Reply.Of("0"), all.IsEmpty ? Reply.Empty : List(call, all, valueOf)]))
            : throw new RedisException("ERR invalid cursor");

    private static Reply List<T>(CommandCall call, T all, Func<T, int, Reply>? valueOf)
        where T : CollectionValue
    {
        GlobPattern? pattern = null;
        for (var i = 3; i < call.Count; i++)
        {
            if (all is HashValue && call.Is(i, "NOVALUES"))
            {
                valueOf = null;
            }
            else if (i + 1 < call.Count && call.Is(i, "MATCH"))
            {
                pattern = new GlobPattern(call[++i]);
            }
            else if (i + 1 == call.Count || !call.Is(i, "COUNT") || call.Number(++i) < 1)
            {
                throw RedisException.Syntax;
            }
        }

        var found = all.Indexes.Where(index => pattern?.Matches(all.PeekMember(index)) != false);
        return valueOf is null
            ? Reply.Array(found.Select(all.MemberAt))
            : Reply.Array([.. found.SelectMany(index => new[] { Reply.Of(all.MemberAt(index)), valueOf(all, index) })]);
    }
}
