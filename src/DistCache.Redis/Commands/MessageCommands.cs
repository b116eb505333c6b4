using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>Messages between clients, which the nodes pass on to each other.</summary>
internal static class MessageCommands
{
    public static readonly Command[] All =
    [
        new("publish", 3, PublishAsync),
        new("subscribe", -2, static call => new(Each(call, call.Client.Subscriptions.Add))) { IsExclusive = true },
        new("unsubscribe", -1, static call => new(Each(call, call.Client.Subscriptions.Remove))) { IsExclusive = true },
    ];

    /// <summary>
    /// Publishes a message and returns the number of subscribers on this node. Subscribers on other nodes are not counted.
    /// </summary>
    private static async ValueTask<Reply> PublishAsync(CommandCall call)
    {
        var channel = call.Text(1);
        await call.Node.Cluster.PublishAsync(Subscriptions.Prefix + channel, call[2]).ConfigureAwait(false);
        return Reply.Of(call.Client.Port.CountSubscribers(channel));
    }

    /// <summary>Each channel is answered by a message of its own.</summary>
    private static Reply Each(CommandCall call, Action<string> act)
    {
        var subscriptions = call.Client.Subscriptions;
        var channels = call.Count > 1 ? [.. Enumerable.Range(1, call.Count - 1).Select(call.Text)] : subscriptions.Channels;
        return channels.Length == 0
            ? Reply.Push(Reply.Of(call.Command.Name), Reply.Null, Reply.Zero)
            : Reply.Sequence([
                .. channels.Select(channel =>
                {
                    act(channel);
                    return Reply.Push(Reply.Of(call.Command.Name), Reply.Of(channel), Reply.Of(subscriptions.Channels.Length));
                }),
            ]);
    }
}
