using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace DistCache.TestHarness;

/// <summary>A TCP proxy on loopback that records what passes. Without a backend, it accepts connections and closes them.</summary>
public sealed class RecordingProxy : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentQueue<ConcurrentQueue<byte[]>> _requests = new();
    private readonly ConcurrentQueue<ConcurrentQueue<byte[]>> _replies = new();

    /// <param name="backendPort">Gets the number of a connection, from 0, and returns the port on loopback; null for no backend.</param>
    public RecordingProxy(Func<int, int?> backendPort)
    {
        _listener.Start();
        Port = ((IPEndPoint)_listener.LocalEndpoint).Port;
        _ = AcceptAsync(backendPort);
    }

    public int Port { get; }

    /// <summary>The first byte that the client has sent on each connection.</summary>
    public byte[] FirstBytes() => [.. _requests.SelectMany(static reads => reads.Take(1)).Select(static read => read[0])];

    /// <summary>How many bytes have passed in both directions.</summary>
    public long CountBytes() => _requests.Concat(_replies).Sum(static reads => reads.Sum(static read => (long)read.Length));

    /// <summary>True if these bytes have passed in either direction.</summary>
    public bool HasSeen(byte[] bytes) =>
        _requests.Concat(_replies).Any(reads => reads.SelectMany(static read => read).ToArray().AsSpan().IndexOf(bytes) >= 0);

    public void Dispose()
    {
        _stop.Cancel();
        _listener.Dispose();
    }

    private async Task AcceptAsync(Func<int, int?> backendPort)
    {
        for (var number = 0; !_stop.IsCancellationRequested; number++)
        {
            _ = ForwardAsync(await _listener.AcceptTcpClientAsync(_stop.Token), backendPort(number));
        }
    }

    private async Task ForwardAsync(TcpClient accepted, int? port)
    {
        using var client = accepted;
        if (port is null)
        {
            return;
        }

        using var backend = new TcpClient();
        (client.NoDelay, backend.NoDelay) = (true, true);
        var connecting = backend.ConnectAsync(IPAddress.Loopback, port.Value, _stop.Token).AsTask();
        await connecting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (connecting.IsCompletedSuccessfully)
        {
            var (near, far) = (client.GetStream(), backend.GetStream());
            await Task.WhenAny(CopyAsync(near, far, _requests), CopyAsync(far, near, _replies));
        }
    }

    private async Task CopyAsync(Stream from, Stream to, ConcurrentQueue<ConcurrentQueue<byte[]>> recordings)
    {
        ConcurrentQueue<byte[]> reads = new();
        recordings.Enqueue(reads);
        var buffer = new byte[32 << 10];
        try
        {
            while (await from.ReadAsync(buffer, _stop.Token) is > 0 and var count)
            {
                reads.Enqueue(buffer[..count]);
                await to.WriteAsync(buffer.AsMemory(0, count), _stop.Token);
            }
        }
        catch (Exception exception) when (exception is IOException or ObjectDisposedException)
        {
            // One end has closed, which closes the other.
        }
    }
}
