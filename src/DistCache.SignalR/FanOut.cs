using DistCache.Guarding;

namespace DistCache.SignalR;

/// <summary>
/// Starts the writes of messages with many receivers, a few connections at a time. Starting them all at once would fill the thread pool's
/// queue, and the application's requests and the next broadcast would wait behind them. A connection that gets further messages before
/// its turn sends them together, which costs little more than sending one.
/// </summary>
internal sealed class FanOut
{
    /// <summary>A message with fewer receivers on this instance is written at once, by its sender.</summary>
    public const int SmallestAudience = 32;

    private const int ConnectionsPerTurn = 4;

    private readonly Lock _lock = new();
    private readonly Queue<ClientConnection> _due = new();
    private readonly GuardedJob _job;
    private bool _isRunning;

    public FanOut() => _job = new(TakeTurn);

    /// <summary>Has the queued messages of this connection written when its turn comes.</summary>
    public void Add(ClientConnection connection)
    {
        lock (_lock)
        {
            _due.Enqueue(connection);
            if (_isRunning)
            {
                return;
            }

            _isRunning = true;
        }

        _job.Queue();
    }

    private void TakeTurn()
    {
        for (var i = 0; i < ConnectionsPerTurn; i++)
        {
            if (TakeNext() is not { } connection)
            {
                return;
            }

            connection.Flush();
        }

        _job.Queue();
    }

    private ClientConnection? TakeNext()
    {
        lock (_lock)
        {
            _isRunning = _due.TryDequeue(out var connection);
            return connection;
        }
    }
}
