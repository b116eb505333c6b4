using System.Collections.Immutable;
using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Messaging;

/// <summary>
/// The library's own receivers for all channels with a prefix, whose names may be any bytes. Unlike a subscriber, a listener runs on the
/// thread that receives the envelope. So it sees a sender's messages and requests in order across channels, and it must not block. It is
/// not notified of losses.
/// </summary>
internal sealed class ChannelListeners(ILogger logger)
{
    private ImmutableArray<Listener> _all = [];
    private bool _hasThrown;

    public void Add(Listener listener) => ImmutableInterlocked.Update(ref _all, all => all.Add(listener));

    public void Remove(Listener listener) => ImmutableInterlocked.Update(ref _all, all => all.Remove(listener));

    /// <summary>The first listener whose prefix the channel has.</summary>
    public Listener? Find(ReadOnlySpan<byte> channel)
    {
        foreach (var listener in _all)
        {
            if (channel.StartsWith(listener.Prefix))
            {
                return listener;
            }
        }

        return null;
    }

    public void Call(Listener listener, ReadOnlySpan<byte> channel, ClusterMessage message)
    {
        try
        {
            listener.Received(channel[listener.Prefix.Length..].ToArray(), message);
        }
        catch (Exception exception)
        {
            message.Request?.Fail(exception);
            if (!Interlocked.Exchange(ref _hasThrown, true))
            {
                Log.SubscriberFailed(logger, exception);
            }
        }
    }

    /// <param name="Prefix">What the names of its channels begin with.</param>
    /// <param name="Received">Gets the rest of the name, and the message.</param>
    internal sealed record Listener(byte[] Prefix, Action<byte[], ClusterMessage> Received);
}
