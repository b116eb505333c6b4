using DistCache.Redis.Commands;
using DistCache.Redis.Protocol;

namespace DistCache.Redis;

/// <summary>A call of a blocking command.</summary>
/// <param name="Call">The call.</param>
/// <param name="Keys">The keys to pop from, in the order of preference.</param>
/// <param name="Type">The type of value that it waits for, as <c>TYPE</c> names it.</param>
/// <param name="TryOneAsync">
/// Pops from one key, in the store of the given call. Returns the reply, which may be an error, or null if there is no item.
/// </param>
internal sealed record BlockingPop(
    CommandCall Call,
    ReadOnlyMemory<byte>[] Keys,
    string Type,
    Func<CommandCall, ReadOnlyMemory<byte>, ValueTask<Reply?>> TryOneAsync
)
{
    /// <summary>The pop is a move, which takes turns with transactions and scripts by itself.</summary>
    public bool IsMove { get; init; }

    /// <summary>Pops from the first key that has an item.</summary>
    public async ValueTask<Reply?> TryEachAsync(CommandCall call, ReadOnlyMemory<byte>[] keys)
    {
        foreach (var key in keys)
        {
            if (await TryOneAsync(call, key).ConfigureAwait(false) is { } reply)
            {
                return reply;
            }
        }

        return null;
    }

    /// <summary>
    /// Pops from the first key that has an item, and never in the middle of a transaction or script. A blocked client must hold no memory,
    /// so each such attempt counts as a command of its own.
    /// </summary>
    public async ValueTask<Reply?> TryInTurnAsync(RedisStore store, params ReadOnlyMemory<byte>[] keys)
    {
        var command = Call.Command with { Run = RunAsync };
        var attempt = new CommandCall(command, Call.From(0).ToArray(), store, Call.Client) { IsResp3 = Call.IsResp3 };
        return await Call.Client.Runner.RunAsync(attempt).ConfigureAwait(false) is { Kind: not ReplyKind.Null } reply ? reply : null;

        async ValueTask<Reply> RunAsync(CommandCall call)
        {
            var pop = IsMove ? TryEachAsync(call, keys) : AtomicRun.OfPop(call.Store, keys, () => StageAsync(call, keys)).TryRunAsync();
            return await pop.ConfigureAwait(false) ?? Reply.Null;
        }
    }

    /// <summary>An attempt that finds nothing needs no check, because the write that it may have missed wakes the client.</summary>
    private async ValueTask<StagedAttempt> StageAsync(CommandCall call, ReadOnlyMemory<byte>[] keys)
    {
        var staged = new StagingStore(call.Store);
        var reply = call.Client.Loop.IsGone ? null : await TryEachAsync(call.With(staged), keys).ConfigureAwait(false);
        return new(reply is null ? new StagingStore(call.Store) : staged, reply ?? Reply.Null);
    }
}
