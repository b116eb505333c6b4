using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>Bounds a reply that can repeat a member, and so could be far larger than its collection.</summary>
internal static class ReplyLimit
{
    private const int MaximumBytes = 2 * RedisValue.MaximumBytes;

    public static IEnumerable<Reply> Apply(IEnumerable<Reply> items)
    {
        var bytes = 0;
        foreach (var item in items)
        {
            bytes += item.Bytes.Length + CommandMemory.ItemBytes;
            yield return bytes <= MaximumBytes
                ? item
                : throw new RedisException($"ERR the reply would exceed {MaximumBytes >> 20} MiB: ask for fewer members");
        }
    }
}
