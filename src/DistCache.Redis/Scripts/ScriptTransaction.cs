using System.Diagnostics;
using DistCache.Redis.Commands;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Scripts;

/// <summary>
/// One call of a script: runs it against a <see cref="StagingStore"/> and commits, until no other client has written in between. A run
/// that has used several keys commits under the locks of their slots, whether or not the client has declared these keys.
/// </summary>
internal sealed class ScriptTransaction(Script script, CommandCall call, NodeScripts scripts, TimeSpan longestRun)
{
    /// <summary>
    /// The primary of a hot key would win every race against the other nodes. So a script that has lost this often takes the slot's lock,
    /// and one in <see cref="CallsPerLock"/> calls takes the lock from the start. That stops the winner until the loser has committed.
    /// </summary>
    private const int ConflictsBeforeLock = 2;

    private const int CallsPerLock = 16;

    /// <summary>The memory of all runs in this process that wait for their commit. Small runs are never refused.</summary>
    private const long MaximumWaitingBytes = 128 << 20;

    private const long MaximumUnsentBytes = 64 << 20;
    private const long SmallRunBytes = 64 << 10;

    private static readonly TimeSpan LongestWait = TimeSpan.FromSeconds(30);
    private static long _allWaitingBytes;

    private readonly long _startedAt = Stopwatch.GetTimestamp();
    private readonly HashSet<ReadOnlyMemory<byte>> _declared = new(call.Command.KeysOf(call.From(0)).ToArray(), BytesComparer.Instance);
    private HashSet<ReadOnlyMemory<byte>> _locked = [];
    private Attempt? _attempt;
    private long _waitingBytes;
    private long _replyBytes;
    private int _conflicts;
    private bool _isCommitted;

    private static RedisException Contended => new("ERR nothing was changed: too many clients use the keys of the script at once");

    public async ValueTask<Reply> RunAsync()
    {
        // The script that has the key's turn may be waiting for the locks of this script's transaction.
        var turn = _declared.Count == 1 && call.Store is not NodeStore { HeldLocks: not null } ? scripts.TurnOf(_declared.First()) : null;
        if (turn is not null && !await turn.WaitAsync(LongestWait).ConfigureAwait(false))
        {
            throw Contended;
        }

        try
        {
            if (_declared.Count > 1 || Random.Shared.Next(CallsPerLock) == 0)
            {
                _locked = _declared;
            }

            var reply = Reply.Null;
            while (!_isCommitted)
            {
                reply = await (_locked.Count == 0 ? AttemptAsync() : call.Store.RunExclusivelyAsync(_locked, AttemptAsync)).ConfigureAwait(
                    false
                );
            }

            return reply;
        }
        finally
        {
            Interlocked.Add(ref _allWaitingBytes, -_waitingBytes);
            turn?.Release();
        }
    }

    /// <summary>
    /// Runs the script until it has committed or needs other locks. In the second case the attempt is kept for the next call, because
    /// another run might use yet other keys.
    /// </summary>
    private async ValueTask<Reply> AttemptAsync()
    {
        for (; Stopwatch.GetElapsedTime(_startedAt) < LongestWait; _conflicts++)
        {
            var (store, reply, messages) = _attempt ??= await scripts.RunAsync(longestRun, Run).ConfigureAwait(false);
            if ((store.Keys.Count > 1 || _conflicts >= ConflictsBeforeLock) && !store.Keys.All(_locked.Contains))
            {
                _locked = new(_declared.Concat(store.Keys), BytesComparer.Instance);
                return Reply.Null;
            }

            _attempt = null;
            using var beforePops = store.Keys.Count > 1 ? scripts.Pops.EnterCommit(store.Keys) : null;
            _isCommitted = await store.TryCommitAsync().ConfigureAwait(false);
            if (_isCommitted)
            {
                await PublishAsync(messages).ConfigureAwait(false);
                return reply;
            }
        }

        throw Contended;
    }

    private Attempt Run(ScriptBudget budget)
    {
        budget.Memory = call.Store.Memory;
        var store = new StagingStore(call.Store, budget) { IsRetry = _conflicts > 0 };
        var calls = new ScriptCalls(call, store, budget, script.IsReadOnly || !call.Command.IsWrite);
        var reply = new Sandbox(budget, calls).Run(script, call);
        CountUnsent(reply);
        var all = Interlocked.Add(ref _allWaitingBytes, budget.UsedBytes - _waitingBytes);
        _waitingBytes = budget.UsedBytes;
        return all <= MaximumWaitingBytes || _waitingBytes <= SmallRunBytes
            ? new Attempt(store, reply, calls.Messages)
            : throw new RedisException("ERR nothing was changed: too many large scripts wait for their commit");
    }

    /// <summary>A transaction may have many scripts, and a short script can have a long reply.</summary>
    private void CountUnsent(Reply reply)
    {
        const int ItemBytes = 48;
        if (BytesOf(reply) is > SmallRunBytes and var bytes && call.Store is NodeStore connection)
        {
            connection.UnsentBytes += bytes - _replyBytes;
            _replyBytes = bytes;
            if (connection.UnsentBytes > MaximumUnsentBytes)
            {
                throw new RedisException($"ERR nothing was changed: the unsent replies exceed {MaximumUnsentBytes >> 20} MiB");
            }
        }

        static long BytesOf(Reply reply) => ItemBytes + reply.Bytes.Length + (reply.Items?.Sum(BytesOf) ?? 0);
    }

    private static async ValueTask PublishAsync(IReadOnlyList<CommandCall> messages)
    {
        foreach (var message in messages)
        {
            if (await RedisClient.RunAsync(message).ConfigureAwait(false) is { Kind: ReplyKind.Error } error)
            {
                var reason = System.Text.Encoding.Latin1.GetString(error.Bytes.Span);
                throw new RedisException($"ERR the writes of the script took effect, but its PUBLISH failed: {reason}");
            }
        }
    }

    private sealed record Attempt(StagingStore Store, Reply Reply, IReadOnlyList<CommandCall> Messages);
}
