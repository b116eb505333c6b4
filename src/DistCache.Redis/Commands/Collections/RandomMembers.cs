using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary><c>SRANDMEMBER</c>, <c>HRANDFIELD</c> and <c>ZRANDMEMBER</c>. A negative count allows repetitions.</summary>
internal static class RandomMembers
{
    /// <param name="call">The command.</param>
    /// <param name="option">The word that asks for values or scores; null for a set.</param>
    /// <param name="valueOf">The value or score at an index.</param>
    public static ValueTask<Reply> RunAsync<T>(CommandCall call, string? option = null, Func<T, int, Reply>? valueOf = null)
        where T : CollectionValue, new()
    {
        if (call.Count == 2)
        {
            return call.InspectAsync<T>(static all => all.IsEmpty ? Reply.Null : Reply.Of(all.MemberAt(Random.Shared.Next(all.Count))));
        }

        var count = option is null && call.Count > 3 ? throw RedisException.Syntax : Math.Max(call.Index(2), -int.MaxValue);
        var hasValues = call.Count > 3 && (call.Count == 4 && call.Is(3, option!) ? true : throw RedisException.Syntax);
        return call.InspectAsync<T>(all =>
        {
            var indexes =
                count >= 0 || all.IsEmpty ? Choose(all, count) : Enumerable.Range(0, -count).Select(_ => Random.Shared.Next(all.Count));
            var items = ReplyLimit.Apply(
                indexes.SelectMany(index =>
                    hasValues ? new[] { Reply.Of(all.MemberAt(index)), valueOf!(all, index) } : [Reply.Of(all.MemberAt(index))]
                )
            );
            return hasValues ? call.ListPairs(items.Chunk(2)) : Reply.Array([.. items]);
        });
    }

    /// <summary>Up to <paramref name="count"/> distinct indexes, by Floyd's sampling algorithm.</summary>
    public static int[] Choose(CollectionValue collection, int count)
    {
        const int IndexBytes = 24;
        count = Math.Clamp(count, 0, collection.Count);
        collection.Memory.Take((long)count * IndexBytes);
        var chosen = new HashSet<int>(count);
        for (var last = collection.Count - count; last < collection.Count; last++)
        {
            chosen.Add(Random.Shared.Next(last + 1) is var index && chosen.Contains(index) ? last : index);
        }

        return [.. chosen];
    }
}
