using System.Diagnostics.CodeAnalysis;
using System.Runtime.ExceptionServices;
using DistCache.Guarding;
using DistCache.Protocol;
using DistCache.Replication;

namespace DistCache.Caches;

/// <summary>
/// Runs one call for many keys as one operation for each key. An operation's timeout includes its time in the network's queues, so the
/// bytes in flight are limited by the throughput so far. Operations on the same key run one after another.
/// </summary>
/// <param name="time">Measures the throughput.</param>
/// <param name="pressure">While disk tiers are congested, one operation runs at a time. Null if the call stores no values.</param>
internal sealed class BatchCall(TimeProvider time, BackPressure? pressure = null)
{
    /// <summary>How many keys of one call are in flight at once. More would not be faster, and would only wait in memory.</summary>
    private const int ManyAtOnce = 128;

    /// <summary>The bytes in flight before the throughput is known. A link of 10 Mbit/s carries them in 0.2 s.</summary>
    private const int InitialBytes = 256 << 10;

    /// <summary>Limits the queue if a fast link becomes slow during the call.</summary>
    private const int MaximumBytes = 8 << 20;

    /// <summary>Only the first bytes of a call use <see cref="Hold"/> to wait for room, because a held write copies its value.</summary>
    private const int MaximumHeldBytes = 32 << 20;

    /// <summary>After this many slow failures the bytes are no longer limited, so the remaining timeouts pass side by side.</summary>
    private const int MaximumSlowFailures = 3;

    /// <summary>The bytes of this time may be in flight too. A replica's default timeout is more than twice as long.</summary>
    private static readonly TimeSpan QueueTime = TimeSpan.FromMilliseconds(100);

    private readonly Lock _lock = new();
    private readonly long _startedAt = time.GetTimestamp();

    /// <summary>The turns that wait for room. They get it in order, so two calls that hold the same keys cannot deadlock.</summary>
    private readonly Queue<Turn> _waiting = [];

    /// <summary>The last turn of each key, until its operation has ended.</summary>
    private readonly Dictionary<string, Turn> _lastTurns = [];

    /// <summary>The keys whose last operation is running or has succeeded.</summary>
    private readonly HashSet<string> _succeeded = [];

    /// <summary>Counts the failures that are not the cluster's, such as a rejected argument or the cancellation.</summary>
    private volatile int _errors;

    private Exception? _firstError;
    private Exception? _firstFailure;
    private TaskCompletionSource? _nextEnd;
    private long _runningBytes;
    private long _succeededBytes;
    private int _running;
    private int _slowFailures;

    /// <summary>
    /// Makes the next writes of a key wait for a task: see <see cref="WriteOrder"/>. The first writes then queue inside the call, so the
    /// caller's later operations cannot overtake them. Each action must queue its write before it returns.
    /// </summary>
    public Action<string, Task>? Hold { private get; init; }

    /// <summary>The bytes that the operation on a key has moved, if only a limit was known before.</summary>
    public Func<string, int>? MovedBytes { private get; init; }

    /// <summary>The longest value that each of this many reads may fetch without knowing its length.</summary>
    public static int MaximumUnknownLength(int reads) => InitialBytes / Math.Clamp(reads, 1, ManyAtOnce);

    /// <summary>Writes each entry. If the cache is unavailable for some, the exception lists the keys that were written.</summary>
    public async ValueTask WriteAsync<T>(IEnumerable<T> entries, Func<T, (string Key, int Bytes)> describe, Func<T, ValueTask> write)
    {
        try
        {
            await RunAsync(entries, describe, write).ConfigureAwait(false);
        }
        catch (DistCacheUnavailableException exception)
        {
            throw new DistCacheUnavailableException(
                $"Not all keys were written: {_succeeded.Count} succeeded. The first failure: {exception.Message}",
                exception
            )
            {
                WrittenKeys = _succeeded,
            };
        }
    }

    /// <summary>Runs an action for each item. If one fails, the other items still run, and the exception is thrown at the end.</summary>
    public async Task RunAsync<T>(IEnumerable<T> items, Func<T, (string Key, int Bytes)> describe, Func<T, ValueTask> act)
    {
        try
        {
            var (count, totalBytes) = (0L, 0L);

            // The limit on errors ends a long enumeration after a cancellation.
            foreach (var item in items.TakeWhile(_ => _errors < ManyAtOnce))
            {
                // The action rejects a null key.
                var (key, bytes) = describe(item);
                var turn = new Turn(key ?? "", bytes, runsAlone: pressure is { IsCrowded: true });
                (count, totalBytes) = (count + 1, totalBytes + bytes);
                var mayHold = Hold is not null && !turn.RunsAlone && count <= ManyAtOnce && totalBytes <= MaximumHeldBytes;
                Enqueue(turn);
                while (!TryAdmitAll(untilAllEnd: false, out var nextEnd) && !mayHold)
                {
                    await nextEnd.ConfigureAwait(false);
                }

                RunOneAsync(item, turn).Forget();
            }
        }
        finally
        {
            while (!TryAdmitAll(untilAllEnd: true, out var nextEnd))
            {
                await nextEnd.ConfigureAwait(false);
            }
        }

        if ((_firstError ?? _firstFailure) is { } failure)
        {
            ExceptionDispatchInfo.Throw(failure);
        }

        async Task RunOneAsync(T item, Turn turn)
        {
            Exception? thrown = null;
            try
            {
                if (Hold is not null && !turn.Task.IsCompleted)
                {
                    Hold(turn.Key, time.Rejoin(turn.Task));
                    var write = act(item).AsTask();

                    // Later writes also wait for the end. If one overtook this write, a retry would give this write the higher version.
                    Hold(turn.Key, time.Rejoin(write));
                    await time.Rejoin(write).ConfigureAwait(false);
                }
                else
                {
                    await turn.Task.ConfigureAwait(false);
                    await act(item).ConfigureAwait(false);
                }
            }
            catch (Exception exception)
            {
                thrown = exception;
            }

            // A held write can be cancelled or rejected before its turn.
            await time.Rejoin(turn.Task).ConfigureAwait(false);
            End(turn, MovedBytes?.Invoke(turn.Key) ?? turn.Bytes, thrown);
        }
    }

    /// <summary>Waits until there is room, for a caller that starts its operations itself and needs no order between them.</summary>
    public async Task<Room> TakeTurnAsync(int bytes)
    {
        var turn = new Turn(key: "", bytes, runsAlone: false);
        var room = new Room(hasSucceeded =>
        {
            lock (_lock)
            {
                FreeLocked(turn, bytes, hasSucceeded);
            }

            TryAdmitAll(untilAllEnd: false, out _);
        });
        lock (_lock)
        {
            _waiting.Enqueue(turn);
        }

        TryAdmitAll(untilAllEnd: false, out _);
        await turn.Task.ConfigureAwait(false);
        return room;
    }

    private void Enqueue(Turn turn)
    {
        lock (_lock)
        {
            // Allocate here, where a failure reaches the caller. A failure in End would leave the call waiting.
            _succeeded.Add(turn.Key);
            _lastTurns.GetValueOrDefault(turn.Key)?.Precede(turn);
            _lastTurns[turn.Key] = turn;
            _waiting.Enqueue(turn);
        }
    }

    /// <summary>Gives room to the waiting turns. If this returns false, call again after <paramref name="nextEnd"/>.</summary>
    private bool TryAdmitAll(bool untilAllEnd, [NotNullWhen(false)] out Task? nextEnd)
    {
        while (true)
        {
            Turn? turn;
            lock (_lock)
            {
                if (!_waiting.TryPeek(out turn) || (_running > 0 && !HasRoomLocked(turn)))
                {
                    nextEnd = turn is not null || (untilAllEnd && _running > 0) ? (_nextEnd ??= new()).Task : null;
                    return nextEnd is null;
                }

                _waiting.Dequeue();
                _running++;
                _runningBytes += turn.Bytes;
                turn.AdmittedAt = time.GetTimestamp();
            }

            turn.Unblock();
        }
    }

    private bool HasRoomLocked(Turn turn)
    {
        var bytesPerQueueTime = _succeededBytes / Math.Max(1, time.GetElapsedTime(_startedAt) / QueueTime);
        var fits = _runningBytes + turn.Bytes <= Math.Min(InitialBytes + bytesPerQueueTime, MaximumBytes);
        return !turn.RunsAlone && _running < ManyAtOnce && (fits || _slowFailures >= MaximumSlowFailures);
    }

    private void End(Turn turn, int movedBytes, Exception? failure)
    {
        TaskCompletionSource? waiting;
        lock (_lock)
        {
            FreeLocked(turn, movedBytes, hasSucceeded: failure is null);
            _firstFailure ??= failure;
            if (turn.Next is null)
            {
                _lastTurns.Remove(turn.Key);
                if (failure is not null)
                {
                    _succeeded.Remove(turn.Key);
                }
            }

            if (failure is not (null or DistCacheUnavailableException))
            {
                _firstError ??= failure;
                _errors++;
            }

            (waiting, _nextEnd) = (_nextEnd, null);
        }

        turn.Next?.Unblock();
        if (Hold is not null)
        {
            // The caller's enumerator may be blocked, even by a call that waits for a held write.
            TryAdmitAll(untilAllEnd: false, out _);
        }

        waiting?.SetResult();
    }

    private void FreeLocked(Turn turn, int movedBytes, bool hasSucceeded)
    {
        _running--;
        _runningBytes -= turn.Bytes;
        _succeededBytes += hasSucceeded ? movedBytes : 0;
        _slowFailures += !hasSucceeded && time.GetElapsedTime(turn.AdmittedAt) > QueueTime ? 1 : 0;
    }

    /// <summary>The room of one operation. Dispose it once, when the operation has ended.</summary>
    public sealed class Room(Action<bool> free) : IDisposable
    {
        public bool HasSucceeded { get; set; }

        public void Dispose() => free(HasSucceeded);
    }

    /// <summary>Completes when an operation has room, and the call's previous operation on its key has ended.</summary>
    private sealed class Turn(string key, int bytes, bool runsAlone) : TaskCompletionSource
    {
        private int _blockers = 1;

        public string Key => key;

        public int Bytes => bytes;

        public bool RunsAlone => runsAlone;

        public long AdmittedAt { get; set; }

        public Turn? Next { get; private set; }

        public void Precede(Turn next)
        {
            Next = next;
            next._blockers++;
        }

        public void Unblock()
        {
            if (Interlocked.Decrement(ref _blockers) == 0)
            {
                SetResult();
            }
        }
    }
}
