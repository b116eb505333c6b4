using DistCache.Membership;

namespace DistCache.Replication;

/// <summary>The room that one write needs at its owners. The task completes when all have it. Dispose it after the write.</summary>
internal sealed class RoomClaim(BackPressure pressure, int bytes, List<(Member Owner, OwnerRoom Room)> rooms)
    : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously),
        IDisposable
{
    private int _admissions;
    private TaskCompletionSource? _end;
    private Task? _turn;

    public int Bytes => bytes;

    public List<(Member Owner, OwnerRoom Room)> Rooms => rooms;

    /// <summary>The write has ended. If it was never admitted, it must not hold up the writes behind it.</summary>
    public bool HasEnded { get; set; }

    /// <summary>One more owner has room. Called under the lock of <see cref="BackPressure"/>.</summary>
    public void Admit()
    {
        if (++_admissions == rooms.Count)
        {
            SetResult();
        }
    }

    /// <summary>The write could not begin at once. The limit keeps the queue of a hot key from growing without end.</summary>
    public void MarkWaiting(TimeSpan longestTurn, TimeProvider time)
    {
        _end = new();
        _turn = _end.Task.WaitAsync(longestTurn, time);
    }

    /// <summary>
    /// Call it when the write has queued for its turn. If it waits for room, later writes of the key wait for its end. Otherwise calls that
    /// were far apart would begin together, and a retry or a leader could give the earlier one the higher version.
    /// </summary>
    public void KeepTurn(ReadOnlySpan<byte> key)
    {
        if (_turn is not null)
        {
            pressure.Order.HoldUntil(key, _turn);
        }
    }

    public void Dispose()
    {
        _end?.TrySetResult();
        pressure.End(this);
    }
}
