using System.Diagnostics;
using DistCache.Caches;
using DistCache.Entries;
using DistCache.Redis.Protocol;

namespace DistCache.Redis;

/// <summary>Makes the commands that write with several keys take turns, by a cluster-wide lock for each slot.</summary>
internal sealed class SlotLocks(NodeEntrance node)
{
    /// <summary>If a node crashes during such a command, other such commands in its slots wait at most this long.</summary>
    private static readonly TimeSpan Lease = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan LongestWait = TimeSpan.FromSeconds(30);

    /// <summary>Release 0.2 takes the same locks to move the items of lists.</summary>
    private readonly IDistCache _locks = node.NoticesWithPrefix(KeySpaces.RedisSlotLock.Text);

    /// <summary>Takes the locks in the order of the slots, so that two commands cannot wait for each other.</summary>
    public async ValueTask<Reply> RunAsync(IEnumerable<ReadOnlyMemory<byte>> keys, Func<ValueTask<Reply>> command)
    {
        var startedAt = Stopwatch.GetTimestamp();
        List<IAsyncDisposable> held = [];
        try
        {
            foreach (var slot in keys.Select(static key => Slot.Of(key.Span).Number).Distinct().Order())
            {
                var left = TimeSpan.FromTicks(Math.Max(0, (LongestWait - Stopwatch.GetElapsedTime(startedAt)).Ticks));
                var turn = await LockAsync(slot, left).ConfigureAwait(false);
                held.Add(turn);

                // Release 0.2 is no witness, and after a cold start no node is one for 30 s. Moves must work in both cases.
                await turn.RenewWithoutWitnessesAsync().ConfigureAwait(false);
            }

            return await command().ConfigureAwait(false);
        }
        finally
        {
            await Task.WhenAll(held.Select(static turn => turn.DisposeAsync().AsTask())).ConfigureAwait(false);
        }
    }

    private async ValueTask<CacheLock> LockAsync(int slot, TimeSpan wait)
    {
        try
        {
            return await _locks.TryLockAsync($"{slot}", Lease, wait).ConfigureAwait(false)
                ?? throw new RedisException("ERR nothing was changed: too many commands with several keys use this slot at once");
        }
        catch (DistCacheUnavailableException exception)
        {
            throw new RedisException($"ERR nothing was changed, because a slot could not be locked: {exception.Message}");
        }
    }
}
