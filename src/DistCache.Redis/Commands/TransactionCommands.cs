using System.Collections.Concurrent;
using DistCache.Entries;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>What a client has collected for a transaction.</summary>
internal sealed class Transaction
{
    /// <summary>Room for two values of the maximum length.</summary>
    private const int MaximumBytes = 128 << 20;

    /// <summary>The memory overhead of an argument.</summary>
    private const int ArgumentBytes = 64;

    private long _bytes;

    /// <summary>What the queued commands take of the <see cref="BufferBudget"/>.</summary>
    public long HeldBytes { get; private set; }

    public bool IsOpen { get; set; }

    /// <summary>A command was refused, so <c>EXEC</c> discards the transaction.</summary>
    public bool HasError { get; set; }

    public List<(Command Command, ReadOnlyMemory<byte>[] Arguments)> Commands { get; } = [];

    /// <summary>
    /// The versions that the keys had at <c>WATCH</c>. The dictionary is concurrent because pipelined commands, and the keys of one
    /// command, use it in parallel.
    /// </summary>
    public ConcurrentDictionary<ReadOnlyMemory<byte>, EntryVersion> Watched { get; } =
        new(concurrencyLevel: 1, capacity: 0, BytesComparer.Instance);

    /// <summary>Null if the transaction may write any slot, with a script or a flush.</summary>
    public HashSet<int>? FindWrittenSlots()
    {
        var writes = Commands.FindAll(static queued => queued.Command.IsWrite);
        return writes.Exists(static write => write.Command.IsScript || !write.Command.HasKeys)
            ? null
            : PopGate.SlotsOf(writes.SelectMany(static write => write.Command.KeysOf(write.Arguments).ToArray()));
    }

    /// <summary>The keys whose slots the transaction locks. None if it only reads, or has only one key.</summary>
    public HashSet<ReadOnlyMemory<byte>> FindLockedKeys()
    {
        var named = Commands
            .Where(static queued => !queued.Command.IsPublish)
            .SelectMany(static queued => queued.Command.KeysOf(queued.Arguments).ToArray());
        var keys = named.Concat(Watched.Keys).ToHashSet(BytesComparer.Instance);
        return keys.Count > 1 && Commands.Exists(static queued => queued.Command.IsWrite) ? keys : [];
    }

    public Reply Queue(Command command, ReadOnlyMemory<byte>[] arguments, ClientSocket socket)
    {
        _bytes += arguments.Sum(static argument => (long)argument.Length + ArgumentBytes);
        if (_bytes > MaximumBytes)
        {
            HasError = true;
            Commands.Clear();
            return Reply.Error($"ERR the transaction exceeds {MaximumBytes >> 20} MiB");
        }

        socket.Hold(_bytes - HeldBytes);
        HeldBytes = _bytes;
        Commands.Add((command, arguments));
        return Reply.Text("QUEUED");
    }
}

/// <summary>
/// Transactions. The commands run one after another, under the <see cref="SlotLocks"/> that moves and scripts with several keys take too.
/// Plain commands may run between them. The first write to a watched key happens only if no other client has written the key.
/// </summary>
internal static class TransactionCommands
{
    public static readonly Command[] All =
    [
        // Keep this comment: without it the formatter joins the commands into overlong lines.
        new("watch", -2, WatchAsync, 1, -1, 1),
        new("unwatch", 1, static call =>
        {
            call.Client.Transaction.Watched.Clear();
            return new(Reply.Ok);
        }),
        new("multi", 1, static call =>
            call.Client.Transaction.IsOpen
                ? throw new RedisException("ERR MULTI calls can not be nested")
                : new(Open(call.Client.Transaction))
        ),
        new("discard", 1, static call =>
        {
            End(call.Client, "DISCARD");
            return new(Reply.Ok);
        }),
        new("exec", 1, RunAsync),
    ];

    /// <summary>A refused <c>EXEC</c> ends the transaction and its watches, whatever the reason is.</summary>
    public static Reply Abort(RedisClient client, string error)
    {
        client.EndTransaction();
        var reason = error.StartsWith("ERR ", StringComparison.Ordinal) ? error["ERR ".Length..] : error;
        return Reply.Error($"EXECABORT Transaction discarded because of: {reason}");
    }

    private static Reply Open(Transaction transaction)
    {
        (transaction.IsOpen, transaction.HasError) = (true, false);
        return Reply.Ok;
    }

    private static Transaction End(RedisClient client, string command) =>
        client.Transaction.IsOpen ? client.EndTransaction() : throw new RedisException($"ERR {command} without MULTI");

    private static async ValueTask<Reply> WatchAsync(CommandCall call)
    {
        if (call.Client.Transaction.IsOpen)
        {
            throw new RedisException("ERR WATCH inside MULTI is not allowed");
        }

        foreach (var key in call.From(1).ToArray())
        {
            call.Client.Transaction.Watched.TryAdd(key, await call.Client.Port.Store.ReadVersionAsync(key).ConfigureAwait(false));
        }

        return Reply.Ok;
    }

    private static async ValueTask<Reply> RunAsync(CommandCall call)
    {
        var transaction = End(call.Client, "EXEC");
        if (transaction.HasError)
        {
            throw new RedisException("EXECABORT Transaction discarded because of previous errors.");
        }

        // The queued commands stay in memory until the last one has run.
        call.Client.Socket.TryHold(transaction.HeldBytes);
        try
        {
            return await RunQueuedAsync(call, transaction).ConfigureAwait(false);
        }
        finally
        {
            call.Client.Socket.Release(transaction.HeldBytes);
        }
    }

    private static async ValueTask<Reply> RunQueuedAsync(CommandCall call, Transaction transaction)
    {
        using var turn = call.Client.Port.Shared.Pops.Local.EnterTransaction(transaction.FindWrittenSlots());
        await turn.Admitted.ConfigureAwait(false);

        // The gate comes first: a blocked move takes its locks while it is in the gate.
        var keys = transaction.FindLockedKeys();
        var locks = keys.Count > 0 ? new SlotLocks(call.Node) : null;
        return await (
            locks?.RunAsync(keys, () => RunCommandsAsync(call, transaction, locks)) ?? RunCommandsAsync(call, transaction, locks: null)
        ).ConfigureAwait(false);
    }

    private static async ValueTask<Reply> RunCommandsAsync(CommandCall call, Transaction transaction, SlotLocks? locks)
    {
        foreach (var (key, version) in transaction.Watched)
        {
            if (await call.Client.Port.Store.ReadVersionAsync(key).ConfigureAwait(false) != version)
            {
                return Reply.NullArray;
            }
        }

        var (store, replies) = (
            call.Client.Port.Store.ForTransaction(transaction.Watched, locks),
            new List<Reply>(transaction.Commands.Count)
        );
        try
        {
            foreach (var (command, arguments) in transaction.Commands)
            {
                replies.Add(await call.Client.AnswerAsync(new CommandCall(command, arguments, store, call.Client)).ConfigureAwait(false));
            }

            return Reply.Array([.. replies]);
        }
        catch (WatchException exception)
        {
            // A nil reply tells the client that nothing happened and that it may retry, so nil is allowed only if no command took effect.
            var (failed, arguments) = transaction.Commands[replies.Count];
            var mayHaveActed =
                failed.KeysOf(arguments).Length > 1
                || transaction.Commands.Zip(replies).Any(static earlier => HasActed(earlier.First.Command, earlier.Second));
            return mayHaveActed ? throw RedisException.Partly(exception) : Reply.NullArray;
        }
    }

    private static bool HasActed(Command command, Reply reply) =>
        command.Name is "del" or "unlink" ? reply != Reply.Zero : command.IsWrite || command.IsPublish;
}
