using Microsoft.AspNetCore.Connections.Features;

namespace DistCache.Transport;

/// <summary>
/// The server's look at a connection, which wakes its reader through the thread pool. Once a second for an unauthenticated client, whose time it counts; for a peer it has only to
/// notice that <see cref="KeepAlive.ListenerDelay"/> is over, so every few seconds will do: a node has three connections from each peer. By the clock, so
/// that all are looked at together.
/// </summary>
internal sealed class ServerKeepAlive(
    UnauthenticatedConnection connection,
    IConnectionHeartbeatFeature heartbeat,
    TimeProvider time,
    TimeSpan interval
) : IConnectionHeartbeatFeature
{
    public void OnHeartbeat(Action<object> action, object state)
    {
        var last = long.MinValue;
        heartbeat.OnHeartbeat(
            stateAgain =>
            {
                var now = (long)(time.GetElapsedTime(0) / interval);
                if (connection.IsAccepted && now == last)
                {
                    return;
                }

                last = now;
                action(stateAgain);
            },
            state
        );
    }
}
