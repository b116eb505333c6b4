using Microsoft.AspNetCore.Connections.Features;

namespace DistCache.Transport;

/// <summary>
/// Thins out Kestrel's heartbeat, which wakes a connection's reader through the thread pool once a second. An unauthenticated connection
/// gets every heartbeat, because heartbeats drive its timeouts. For an authenticated peer Kestrel only has to notice that
/// <see cref="KeepAlive.ListenerDelay"/> is over, so one heartbeat every few seconds is enough. This matters because a node has three
/// connections from each peer. The intervals are aligned to the clock, so that all connections wake up together.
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
