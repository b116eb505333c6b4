using System.Collections.Concurrent;
using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Routing;

/// <summary>
/// Keeps a hanging client from delaying the operations that ask all members. If a client's answer is late, the client is pinged. It is
/// silent from a ping that stays unanswered for the length of a lease, until a later ping is answered. A client that only takes long over
/// a large message answers its pings, so it still slows its sender down.
/// </summary>
internal sealed class SilentClients(
    RoutingManager routingManager,
    PeerClient peerClient,
    BackgroundTasks tasks,
    TimeProvider time,
    Timeouts timeouts
)
{
    private readonly ConcurrentDictionary<NodeIdentity, bool> _silent = new();

    /// <summary>The latest ping of each client, which all callers share.</summary>
    private readonly ConcurrentDictionary<NodeIdentity, Task> _pings = new();

    /// <summary>Completes when the answer has come, or the member is a silent client.</summary>
    public Task WaitAsync(Member member, Task answer) =>
        member.IsClient && !answer.IsCompleted ? WaitForClientAsync(member, answer) : answer;

    private async Task WaitForClientAsync(Member client, Task answer)
    {
        var identity = client.Record.Identity;
        while (!answer.IsCompleted && !_silent.ContainsKey(identity))
        {
            await time.Rejoin(answer.WaitAsync(timeouts.Lease / 4, time)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!answer.IsCompleted)
            {
                var ping = _pings.TryGetValue(identity, out var last) && !last.IsCompleted ? last : _pings[identity] = ExamineAsync(client);
                await time.Rejoin(Task.WhenAny(answer, ping)).ConfigureAwait(false);
            }
        }
    }

    private async Task ExamineAsync(Member client)
    {
        foreach (var ended in _pings.Where(static ping => ping.Value.IsCompleted))
        {
            _pings.TryRemove(ended);
        }

        // A time-out that comes late shows that this process was held up, and the reply may be waiting unread.
        var startedAt = time.GetTimestamp();
        if (
            !await AnswersAsync(client, timeouts.Lease).ConfigureAwait(false)
            && time.GetElapsedTime(startedAt) < timeouts.Lease + timeouts.LateTimer
        )
        {
            tasks.Run(nameof(SilentClients), () => FollowAsync(client));
        }
    }

    private async Task FollowAsync(Member client)
    {
        var identity = client.Record.Identity;
        if (!_silent.TryAdd(identity, true))
        {
            return;
        }

        try
        {
            while (
                !tasks.Stopping.IsCancellationRequested && routingManager.Current.Others.Any(member => member.Record.Identity == identity)
            )
            {
                var rest = Task.Delay(timeouts.Lease, time);
                if (await AnswersAsync(client, timeouts.Operation).ConfigureAwait(false))
                {
                    return;
                }

                await rest.ConfigureAwait(false);
            }
        }
        finally
        {
            _silent.TryRemove(identity, out _);
        }
    }

    private async Task<bool> AnswersAsync(Member client, TimeSpan timeout) =>
        await peerClient.PingAsync(client.Address, timeout, CancellationToken.None).ConfigureAwait(false) is not PeerFault;
}
