using DistCache.Guarding;

namespace DistCache.Redis;

/// <summary>
/// Counts the large replies of one connection until they are sent. They stay in the <see cref="CommandBudget"/> at first, so that further
/// large commands wait for them. Then they move to the <see cref="BufferBudget"/>, which closes connections instead of waiting. So neither
/// a client that does not read, nor a transaction that waits for memory, holds up other commands for long. Thread-safe.
/// </summary>
internal sealed class UnsentReplies(CommandBudget budget, ClientSocket socket, TimeSpan grace) : IDisposable
{
    /// <summary>A smaller reply is copied to the output at once, and counts there.</summary>
    public const int LargeBytes = 128 << 10;

    private readonly Lock _lock = new();
    private TimeLimit? _grace;
    private long _freshBytes;
    private long _movedBytes;
    private bool _hasEnded;

    public long Bytes => Volatile.Read(ref _freshBytes) + Volatile.Read(ref _movedBytes);

    public void Add(long bytes)
    {
        lock (_lock)
        {
            if (_hasEnded)
            {
                return;
            }

            budget.Add(bytes);
            _freshBytes += bytes;
            if (_grace is null)
            {
                _grace = new TimeLimit(Timeout.InfiniteTimeSpan);
                _grace.Token.OnCancel(Move);
                _grace.CancelAfter(grace);
            }
        }
    }

    public void Remove(long bytes)
    {
        lock (_lock)
        {
            var moved = Math.Min(bytes, _movedBytes);
            _movedBytes -= moved;
            socket.Release(moved);
            ReturnLocked(Math.Min(bytes - moved, _freshBytes));
        }
    }

    public void Dispose()
    {
        lock (_lock)
        {
            _hasEnded = true;
            ReturnLocked(_freshBytes);
        }
    }

    /// <summary>The replies of a closed connection keep their place in the budget until its loop has ended.</summary>
    private void Move()
    {
        lock (_lock)
        {
            if (socket.TryHold(_freshBytes))
            {
                _movedBytes += _freshBytes;
                ReturnLocked(_freshBytes);
            }
        }
    }

    private void ReturnLocked(long bytes)
    {
        budget.Add(-bytes);
        _freshBytes -= bytes;
        if (_freshBytes == 0)
        {
            _grace?.Dispose();
            _grace = null;
        }
    }
}
