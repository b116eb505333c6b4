using System.Runtime.InteropServices;
using System.Text;
using DistCache.Caches;
using DistCache.Engine;
using DistCache.Guarding;
using DistCache.Redis.Commands;
using DistCache.Redis.Protocol;

namespace DistCache.Redis;

/// <summary>A call of a blocking command.</summary>
/// <param name="Call">The call.</param>
/// <param name="Keys">The keys to pop from, in the order of preference.</param>
/// <param name="Type">The type of value that it waits for, as <c>TYPE</c> names it.</param>
/// <param name="TryAsync">Pops from one key without waiting. Returns the reply, which may be an error, or null if there is no item.</param>
internal sealed record BlockingPop(
    CommandCall Call,
    ReadOnlyMemory<byte>[] Keys,
    string Type,
    Func<ReadOnlyMemory<byte>, ValueTask<Reply?>> TryAsync
);

/// <summary>
/// The clients of one port that wait for an item, in one line for each key and type. When any node reports a write to a key, one round pops
/// for the clients in its line, in order, and stops at the first pop that finds nothing. So a push costs the same however many clients
/// wait. When reports may have been lost, every line gets a round.
/// </summary>
internal sealed class BlockedClients(NodeEntrance node) : IDisposable
{
    /// <summary>
    /// The watch outlasts the last blocked client by up to this time. A worker soon blocks again, and a new watch is slow to notice the
    /// writes that race with its start.
    /// </summary>
    private static readonly TimeSpan Linger = TimeSpan.FromSeconds(30);

    /// <summary>The pause after a round in which the owners of the key did not answer.</summary>
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    private static readonly Reply Stopping = Reply.Error("UNBLOCKED this node is stopping: connect to another node");

    private readonly Lock _lock = new();

    /// <summary>By the key as a watch reports it. Binary keys can have the same text.</summary>
    private readonly Dictionary<string, List<Line>> _lines = [];
    private readonly CancellationTokenSource _stopping = new();
    private bool _isWatching;
    private int _count;

    public int Count => Volatile.Read(ref _count);

    public async ValueTask<Reply> PopAsync(BlockingPop pop, TimeSpan timeout)
    {
        var client = pop.Call.Client;
        foreach (var key in pop.Keys)
        {
            // An item whose report is still on its way belongs to the clients that came earlier.
            await Wake(Encoding.UTF8.GetString(key.Span)).ConfigureAwait(false);
            if (!client.Loop.IsGone && await pop.TryAsync(key).ConfigureAwait(false) is { } reply)
            {
                return reply;
            }
        }

        var waiter = new Waiter(pop);
        Enter(waiter);
        using var over = new TimeLimit(timeout, linked: _stopping.Token);
        try
        {
            await client.Loop.BlockAsync(waiter.Served.Task.WaitAsync(over.Token)).ConfigureAwait(false);
        }
        finally
        {
            // A pop that is under way decides the reply. Otherwise its item would be lost.
            await waiter.Turn.WaitAsync().ConfigureAwait(false);
            Leave(waiter, reply: null);
            waiter.Turn.Release();
        }

        if (await waiter.Served.Task.ConfigureAwait(false) is { } served)
        {
            return served;
        }

        // The commands behind the pop must not run as if it had timed out.
        client.IsEnding |= _stopping.IsCancellationRequested || !over.IsCancellationRequested;
        return _stopping.IsCancellationRequested ? Stopping : Reply.NullArray;
    }

    public void Dispose() => _stopping.Cancel();

    private void Enter(Waiter waiter)
    {
        lock (_lock)
        {
            _count++;
            if (!_isWatching)
            {
                _isWatching = true;
                new GuardedJob(WatchAsync).Run();
            }

            foreach (var key in waiter.Pop.Keys)
            {
                var alike = CollectionsMarshal.GetValueRefOrAddDefault(_lines, Encoding.UTF8.GetString(key.Span), out _) ??= [];
                var line = alike.Find(line => line.Type == waiter.Pop.Type && line.Key.Span.SequenceEqual(key.Span));
                if (line is null)
                {
                    line = new Line(key, waiter.Pop.Type);
                    alike.Add(line);
                }

                waiter.Places.Add((line, line.Waiters.AddLast(waiter)));

                // The key may have been written since the client's own attempt.
                WakeLocked(line).Forget();
            }
        }
    }

    private void Leave(Waiter waiter, Reply? reply)
    {
        lock (_lock)
        {
            if (!waiter.Served.TrySetResult(reply))
            {
                return;
            }

            _count--;
            foreach (var (line, place) in waiter.Places)
            {
                line.Waiters.Remove(place);
                var text = Encoding.UTF8.GetString(line.Key.Span);
                if (line.Waiters.Count == 0 && _lines[text].Remove(line) && _lines[text].Count == 0)
                {
                    _lines.Remove(text);
                }
            }
        }
    }

    private async Task WatchAsync()
    {
        using var watch = node.Cluster.Watch("", key => Wake(key).Forget(), WakeAll);
        for (var goesOn = true; goesOn; )
        {
            await Task.Delay(Linger, _stopping.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            lock (_lock)
            {
                goesOn = _isWatching = _count > 0 && !_stopping.IsCancellationRequested;
            }
        }
    }

    /// <summary>Completes when the lines of the key have had a round that began after this call.</summary>
    private Task Wake(string key)
    {
        lock (_lock)
        {
            return _lines.TryGetValue(key, out var alike) ? Task.WhenAll(alike.Select(WakeLocked)) : Task.CompletedTask;
        }
    }

    private void WakeAll()
    {
        lock (_lock)
        {
            foreach (var line in _lines.Values.SelectMany(static alike => alike))
            {
                WakeLocked(line).Forget();
            }
        }
    }

    private Task WakeLocked(Line line)
    {
        if (!line.IsRoundQueued)
        {
            line.IsRoundQueued = true;
            line.LastRound = RunRoundAsync(line, line.LastRound);
        }

        return line.LastRound;
    }

    private async Task RunRoundAsync(Line line, Task before)
    {
        await before.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        lock (_lock)
        {
            line.IsRoundQueued = false;
        }

        for (var goesOn = true; goesOn && FirstIn(line) is { } waiter; )
        {
            await waiter.Turn.WaitAsync().ConfigureAwait(false);
            try
            {
                goesOn = waiter.Served.Task.IsCompleted || await TryServeAsync(line, waiter).ConfigureAwait(false);
            }
            catch (Exception exception)
            {
                Leave(waiter, waiter.Pop.Call.Client.Report(waiter.Pop.Call.Command, exception));
            }
            finally
            {
                waiter.Turn.Release();
            }
        }
    }

    private Waiter? FirstIn(Line line)
    {
        lock (_lock)
        {
            return _stopping.IsCancellationRequested ? null : line.Waiters.First?.Value;
        }
    }

    /// <summary>Returns whether the client has left the line.</summary>
    private async Task<bool> TryServeAsync(Line line, Waiter waiter)
    {
        // Look before popping. During a failover a pop would fail, or would confirm its miss by a change that wakes the line again.
        var read = await node.Entries.ReadAsync(line.Key, default, CancellationToken.None).ConfigureAwait(false);
        if (!read.IsHit)
        {
            if (read.Verdict == ReadVerdict.Unknown && line.RetryPause.IsCompleted)
            {
                line.RetryPause = Task.Delay(RetryDelay);
                WakeAfterAsync(line, line.RetryPause).Forget();
            }

            return false;
        }

        if (waiter.Pop.Call.Client.Loop.IsGone)
        {
            Leave(waiter, reply: null);
            return true;
        }

        var reply = await waiter.Pop.TryAsync(line.Key).ConfigureAwait(false);
        if (reply is { Kind: ReplyKind.Error } error && error.Bytes.Span.StartsWith("WRONGTYPE"u8))
        {
            // As in Redis, the client waits on if its key gets another type. Only the target of a move makes that an error.
            var type = await BlockingCommands.RunOtherAsync(waiter.Pop.Call, "type", line.Key).ConfigureAwait(false);
            reply = Ascii.Equals(type.Bytes.Span, line.Type) ? await waiter.Pop.TryAsync(line.Key).ConfigureAwait(false) : null;
        }

        if (reply is not null)
        {
            Leave(waiter, reply);
        }

        return reply is not null;
    }

    private async Task WakeAfterAsync(Line line, Task pause)
    {
        await pause.ConfigureAwait(false);
        await Wake(Encoding.UTF8.GetString(line.Key.Span)).ConfigureAwait(false);
    }

    private sealed class Line(ReadOnlyMemory<byte> key, string type)
    {
        public ReadOnlyMemory<byte> Key => key;

        public string Type => type;

        public LinkedList<Waiter> Waiters { get; } = new();

        public Task RetryPause { get; set; } = Task.CompletedTask;

        public Task LastRound { get; set; } = Task.CompletedTask;

        /// <summary><see cref="LastRound"/> has not begun, so it will see every write until now.</summary>
        public bool IsRoundQueued { get; set; }
    }

    private sealed class Waiter(BlockingPop pop)
    {
        public BlockingPop Pop => pop;

        /// <summary>Held during a pop, so that a client in several lines gets one item.</summary>
        public SemaphoreSlim Turn { get; } = new(1);

        /// <summary>Completes when the client has left its lines, with null if it got nothing.</summary>
        public TaskCompletionSource<Reply?> Served { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public List<(Line Line, LinkedListNode<Waiter> Place)> Places { get; } = [];
    }
}
