using System.Net;
using System.Net.Sockets;

namespace DistCache.Transport;

/// <summary>
/// Connects by several attempts at once: another one joins whenever <see cref="TransportLimits.ConnectInterval"/> has passed without an answer, and the first
/// that is answered decides, by a yes or a no. TCP itself repeats after 1, 3 and 7 seconds, so a link that is whole again is found by a new attempt; a peer that is far
/// away, or a system that repeats what was refused before it says so, as Windows does for 2 seconds, is heard by the first one. A dial has time for ten.
/// </summary>
internal sealed class HappyEyeballs(Func<IPAddress[], CancellationToken, Task<Socket>> connect, TimeProvider time)
{
    /// <param name="addresses">Each attempt asks one after the other, and each attempt begins with the next of them: one may be silent.</param>
    /// <param name="cancellationToken">Ends all attempts.</param>
    /// <exception cref="SocketException">An attempt was refused by all addresses.</exception>
    public async Task<Socket> RunAsync(IPAddress[] addresses, CancellationToken cancellationToken)
    {
        List<Task<Socket>> attempts = [];
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        try
        {
            while (true)
            {
                attempts.Add(connect(addresses, stop.Token));
                await Task.WhenAny([.. attempts, Task.Delay(TransportLimits.ConnectInterval, time, stop.Token)]).ConfigureAwait(false);
                if (attempts.Find(static attempt => attempt.IsCompleted) is { } decided)
                {
                    attempts.Remove(decided);
                    return await decided.ConfigureAwait(false);
                }

                cancellationToken.ThrowIfCancellationRequested();
                addresses = [.. addresses[1..], addresses[0]];
            }
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
            attempts.ForEach(static attempt => _ = CloseAsync(attempt));
        }
    }

    /// <summary>An attempt of its own socket: the connection, or an exception with the socket closed.</summary>
    public static async Task<Socket> ConnectAsync(IPAddress[] addresses, int port, CancellationToken cancellationToken)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        try
        {
            await socket.ConnectAsync(addresses, port, cancellationToken).ConfigureAwait(false);
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    /// <summary>It may be answered just now: nothing wants that connection any more.</summary>
    private static async Task CloseAsync(Task<Socket> attempt)
    {
        await ((Task)attempt).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (attempt.IsCompletedSuccessfully)
        {
            (await attempt.ConfigureAwait(false)).Dispose();
        }
    }
}
