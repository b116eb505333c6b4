using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>Messages between clients, which the nodes pass on to each other.</summary>
internal static class MessageCommands
{
    public static readonly Command[] All =
    [
        new("publish", 3, static call => PublishAsync(call, ChannelKind.Plain)),
        new("spublish", 3, static call => PublishAsync(call, ChannelKind.Shard), 1, 1, 1),
        new("subscribe", -2, static call => Subscribe(call, ChannelKind.Plain)) { IsExclusive = true },
        new("psubscribe", -2, static call => Subscribe(call, ChannelKind.Pattern)) { IsExclusive = true },
        new("ssubscribe", -2, static call => Subscribe(call, ChannelKind.Shard), 1, -1, 1) { IsExclusive = true },
        new("unsubscribe", -1, static call => Unsubscribe(call, ChannelKind.Plain)) { IsExclusive = true },
        new("punsubscribe", -1, static call => Unsubscribe(call, ChannelKind.Pattern)) { IsExclusive = true },
        new("sunsubscribe", -1, static call => Unsubscribe(call, ChannelKind.Shard), 1, -1, 1) { IsExclusive = true },
        Subcommands.Of(
            "pubsub",
            new("channels", -2, static call => ListAsync(call, ChannelKind.Plain)),
            new("shardchannels", -2, static call => ListAsync(call, ChannelKind.Shard)),
            new("numsub", -2, static call => CountAsync(call, ChannelKind.Plain)),
            new("shardnumsub", -2, static call => CountAsync(call, ChannelKind.Shard)),
            new("numpat", 2, static async call =>
                Reply.Of((await ListAsync(call, ChannelKind.Pattern).ConfigureAwait(false)).Items!.Length)
            )
        ),
    ];

    public static ChannelKind KindOf(Command publish) => publish.Name == "publish" ? ChannelKind.Plain : ChannelKind.Shard;

    /// <summary>Sends the messages of a script whose writes are stored, together and in their order. Nobody needs their counts.</summary>
    public static async ValueTask PublishForScriptAsync(IEnumerable<CommandCall> messages)
    {
        try
        {
            var sends = messages.Select(static call =>
                call.Client.Port.Channels.SendAsync(KindOf(call.Command), call[1], call[2]).AsTask()
            );
            await Task.WhenAll(sends).ConfigureAwait(false);
        }
        catch (Exception exception) when (exception is RedisException or DistCacheUnavailableException or ArgumentException)
        {
            throw new RedisException($"ERR the writes of the script took effect, but its PUBLISH failed: {exception.Message}");
        }
    }

    private static async ValueTask<Reply> PublishAsync(CommandCall call, ChannelKind kind) =>
        Reply.Of(await call.Client.Port.Channels.PublishAsync(kind, call[1], call[2]).ConfigureAwait(false));

    private static ValueTask<Reply> Subscribe(CommandCall call, ChannelKind kind)
    {
        if (call.Client.Port.IsLeaving)
        {
            call.Client.IsEnding = true;
            throw new RedisException("ERR this node is stopping: connect to another node");
        }

        var names = call.From(1).ToArray();
        Array.ForEach(names, name => ChannelHub.Check(kind, name));
        return new(Each(call, kind, names, call.Client.Subscriptions.Add));
    }

    private static ValueTask<Reply> Unsubscribe(CommandCall call, ChannelKind kind)
    {
        var names = call.Count > 1 ? call.From(1).ToArray() : call.Client.Subscriptions.NamesOf(kind);
        return new(names.Length > 0 ? Each(call, kind, names, call.Client.Subscriptions.Remove) : Confirm(call, kind, Reply.Null));
    }

    /// <summary>Each name is confirmed by a message of its own.</summary>
    private static Reply Each(
        CommandCall call,
        ChannelKind kind,
        ReadOnlyMemory<byte>[] names,
        Action<ChannelKind, ReadOnlyMemory<byte>> act
    ) =>
        Reply.Sequence([
            .. names.Select(name =>
            {
                act(kind, name);
                return Confirm(call, kind, Reply.Of(name));
            }),
        ]);

    private static Reply Confirm(CommandCall call, ChannelKind kind, Reply name) =>
        Reply.Push(Reply.Of(call.Command.Name), name, Reply.Of(call.Client.Subscriptions.CountFor(kind)));

    private static async ValueTask<Reply> ListAsync(CommandCall call, ChannelKind kind) =>
        call.Count > 3
            ? throw new RedisException($"ERR unknown subcommand or wrong number of arguments for '{call.Text(1)}'. Try PUBSUB HELP.")
            : Reply.Array(
                await call.Client.Port.Channels.ListAsync(kind, call.Count == 3 ? call[2] : "*"u8.ToArray()).ConfigureAwait(false)
            );

    private static async ValueTask<Reply> CountAsync(CommandCall call, ChannelKind kind)
    {
        var counts = await call.Client.Port.Channels.CountSubscribersAsync(kind, call.From(2).ToArray()).ConfigureAwait(false);
        return Reply.Array([.. counts.SelectMany((count, i) => new[] { Reply.Of(call[2 + i]), Reply.Of(count) })]);
    }
}
