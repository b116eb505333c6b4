using System.Globalization;
using DistCache.Redis.Protocol;

namespace DistCache.Redis;

/// <summary>Converts C# values to command arguments, and replies to C# values.</summary>
internal static class Replies
{
    public static RedisItem ToItem(this int number) => ((long)number).ToItem();

    public static RedisItem ToItem(this long number) => number.ToString(CultureInfo.InvariantCulture);

    public static async ValueTask<int> ToNumberAsync(this ValueTask<Reply> reply) => (int)(await reply.ConfigureAwait(false)).Number;

    public static async ValueTask<bool> ToBooleanAsync(this ValueTask<Reply> reply) => (await reply.ConfigureAwait(false)).Number == 1;

    public static async ValueTask<RedisItem?> ToItemAsync(this ValueTask<Reply> reply) =>
        await reply.ConfigureAwait(false) is { Kind: ReplyKind.Bulk } item ? new RedisItem(item.Bytes) : default(RedisItem?);

    public static async ValueTask<IReadOnlyList<RedisItem>> ToItemsAsync(this ValueTask<Reply> reply) =>
        [.. (await reply.ConfigureAwait(false)).Items!.Select(static item => new RedisItem(item.Bytes))];
}
