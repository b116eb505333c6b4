using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;

namespace DistCache.Benchmarks.Peers.Farm;

/// <summary>
/// Forwards loopback connections, and delays their bytes in each direction. Unlike netem it needs no kernel module. It runs in the process
/// that directs the benchmark, whose CPU time is not counted. It uses threads, because the timers of tasks are too coarse for 1 ms.
/// </summary>
internal sealed partial class DelayRelay : IDisposable
{
    private const int ChunkBytes = 64 * 1_024;

    /// <summary>With so many chunks under way, the relay stops reading.</summary>
    private const int MaximumChunks = 4_096;

    /// <summary>The same limit for one direction of an isolated connection: up to 16 MiB.</summary>
    private const int MaximumIsolatedChunks = 256;

    private readonly TimeSpan _delay;
    private readonly ConcurrentBag<Socket> _sockets = [];

    /// <summary>All chunks have the same delay, so the oldest chunk is always due first.</summary>
    private readonly BlockingCollection<Chunk> _chunks = new(MaximumChunks);
    private long _receivedBytes;

    public DelayRelay(TimeSpan delay)
    {
        _delay = delay;
        StartThread(() => Deliver(_chunks));
    }

    /// <summary>Gives each direction of each connection a thread, so that a bulk transfer to a slow reader delays nothing else.</summary>
    public bool IsolatesConnections { get; init; }

    /// <summary>The sum of both directions of all connections.</summary>
    public long ReceivedBytes => Interlocked.Read(ref _receivedBytes);

    /// <summary>Returns a new port that leads to the target.</summary>
    public int Forward(int targetPort)
    {
        var listener = NewSocket();
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen();
        StartThread(() => Accept(listener, targetPort));
        return ((IPEndPoint)listener.LocalEndPoint!).Port;
    }

    public void Dispose()
    {
        _chunks.CompleteAdding();
        foreach (var socket in _sockets)
        {
            socket.Dispose();
        }
    }

    private void Accept(Socket listener, int targetPort)
    {
        while (!_chunks.IsAddingCompleted)
        {
            var (source, target) = (Own(listener.Accept()), NewSocket());
            if (Try(() => target.Connect(IPAddress.Loopback, targetPort)))
            {
                StartThread(() => Pump(source, target));
                StartThread(() => Pump(target, source));
            }
            else
            {
                source.Dispose();
                target.Dispose();
            }
        }
    }

    private void Pump(Socket source, Socket target)
    {
        if (!IsolatesConnections)
        {
            Receive(source, target, _chunks);
            return;
        }

        BlockingCollection<Chunk> chunks = new(MaximumIsolatedChunks);
        StartThread(() => Deliver(chunks));
        Try(() => Receive(source, target, chunks));
        chunks.CompleteAdding();
    }

    private void Receive(Socket source, Socket target, BlockingCollection<Chunk> chunks)
    {
        int length;
        do
        {
            var bytes = ArrayPool<byte>.Shared.Rent(ChunkBytes);
            length = source.Receive(bytes, SocketFlags.None, out _);
            Interlocked.Add(ref _receivedBytes, length);
            chunks.Add(new(target, bytes, length, Stopwatch.GetTimestamp()));
        } while (length > 0);
    }

    private void Deliver(BlockingCollection<Chunk> chunks)
    {
        foreach (var (target, bytes, length, received) in chunks.GetConsumingEnumerable())
        {
            var rest = _delay - Stopwatch.GetElapsedTime(received);
            if (rest > TimeSpan.Zero)
            {
                _ = usleep((uint)rest.TotalMicroseconds);
            }

            Try(length > 0 ? () => target.Send(bytes.AsSpan(0, length)) : () => target.Shutdown(SocketShutdown.Send));
            ArrayPool<byte>.Shared.Return(bytes);
        }
    }

    private Socket NewSocket() => Own(new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp));

    private Socket Own(Socket socket)
    {
        _sockets.Add(socket);
        socket.NoDelay = true;
        return socket;
    }

    private static void StartThread(Action action) => new Thread(() => Try(action)) { IsBackground = true }.Start();

    /// <summary>False if the other end is gone or not yet listening, or if the relay is disposed.</summary>
    private static bool Try(Action action)
    {
        try
        {
            action();
            return true;
        }
        catch (Exception exception) when (exception is SocketException or InvalidOperationException)
        {
            return false;
        }
    }

    [LibraryImport("libc")]
    private static partial int usleep(uint microseconds);

    /// <summary>An empty chunk ends its direction of the connection.</summary>
    private readonly record struct Chunk(Socket Target, byte[] Bytes, int Length, long Received);
}
