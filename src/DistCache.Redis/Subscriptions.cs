using System.Collections.Concurrent;
using System.Text;
using System.Threading.Channels;
using DistCache.Redis.Protocol;

namespace DistCache.Redis;

/// <summary>The channels of one client, and the messages that wait for it.</summary>
/// <param name="cluster">Passes messages on between the nodes.</param>
/// <param name="disconnect">Ends the client's connection.</param>
internal sealed class Subscriptions(DistCacheCluster cluster, Action disconnect) : IDisposable
{
    /// <summary>Keeps Redis channels apart from the application's own channels.</summary>
    public const string Prefix = "redis:";

    /// <summary>A client that falls so far behind is disconnected, as by Redis.</summary>
    private const int MaximumWaiting = 10_000;
    private const int MaximumWaitingBytes = 32 << 20;

    private readonly ConcurrentDictionary<string, IDisposable> _channels = new();
    private readonly Channel<Reply> _waiting = Channel.CreateBounded<Reply>(
        new BoundedChannelOptions(MaximumWaiting) { SingleReader = true }
    );
    private long _waitingBytes;

    public string[] Channels => [.. _channels.Keys];

    public bool IsEmpty => _channels.IsEmpty;

    /// <summary>Yields the messages as they arrive.</summary>
    public async IAsyncEnumerable<Reply> ReadAllAsync()
    {
        await foreach (var push in _waiting.Reader.ReadAllAsync().ConfigureAwait(false))
        {
            Interlocked.Add(ref _waitingBytes, -push.Items![^1].Bytes.Length);
            yield return push;
        }
    }

    public bool Has(string channel) => _channels.ContainsKey(channel);

    public void Add(string channel)
    {
        if (_channels.ContainsKey(channel))
        {
            return;
        }

        var name = Encoding.UTF8.GetBytes(channel);
        _channels[channel] = cluster.Subscribe(
            Prefix + channel,
            message =>
            {
                // Only the messages queued before this one count, so that a message of the maximum length fits.
                var aheadBytes = Interlocked.Add(ref _waitingBytes, message.Length) - message.Length;
                if (
                    aheadBytes > MaximumWaitingBytes
                    || !_waiting.Writer.TryWrite(Reply.Push(Reply.Of("message"), Reply.Of(name), Reply.Of(message.ToArray())))
                )
                {
                    // Disconnect from here, because the queue's reader may be blocked sending an earlier message.
                    disconnect();
                }
            },
            static () => { }
        );
    }

    public void Remove(string channel)
    {
        if (_channels.TryRemove(channel, out var subscription))
        {
            subscription.Dispose();
        }
    }

    public void Dispose()
    {
        foreach (var channel in Channels)
        {
            Remove(channel);
        }

        _waiting.Writer.TryComplete();
    }
}
