using System.Collections.Concurrent;
using DistCache.Protocol;

namespace DistCache.Caches;

/// <summary>
/// Reads many keys whose values have unknown lengths. Each read of the first round has a length limit, which follows the recent values and
/// counts as its bytes in flight. The owners withhold a longer value and return its length, so the second round can count it.
/// </summary>
internal sealed class BatchRead(string[] keys, TimeProvider time)
{
    private readonly int _lowestLimit = BatchCall.MaximumUnknownLength(keys.Length);

    /// <summary>For the last read of each key: the bytes fetched from another node, the bytes withheld, and who answered.</summary>
    private readonly ConcurrentDictionary<string, (int Fetched, int Withheld, bool IsFromReplica)> _reads = new();

    /// <summary>Only a guess, so concurrent updates may overwrite each other.</summary>
    private volatile int _limit;

    /// <summary>
    /// A replica has answered for a primary. Each read of that primary may keep its room for the hedge delay, so the remaining reads take
    /// the lowest limit, with which they all wait side by side.
    /// </summary>
    private volatile bool _hasHedged;

    /// <summary>Calls <paramref name="read"/> with each key and its length limit, which is 0 in the second round.</summary>
    public async Task RunAsync(Func<string, int, ValueTask> read)
    {
        var limited = keys.Select(key => (Key: key, Limit: _hasHedged ? _lowestLimit : Math.Max(_lowestLimit, _limit)));
        await CreateRound().RunAsync(limited, static next => next, next => read(next.Key, next.Limit)).ConfigureAwait(false);

        var withheld = keys.Where(key => _reads.GetValueOrDefault(key).Withheld > 0);
        await CreateRound().RunAsync(withheld, key => (key, _reads[key].Withheld), key => read(key, 0)).ConfigureAwait(false);
    }

    public bool WasAnsweredByReplica(string key) => _reads[key].IsFromReplica;

    public void Record(string key, int fetchedBytes, int withheldBytes, bool isFromReplica)
    {
        _reads[key] = (fetchedBytes, withheldBytes, isFromReplica);
        if (isFromReplica)
        {
            _hasHedged = true;
        }

        // The limit decays, so that one long value does not throttle many short ones. Beside a large value, a second request costs little.
        var length = Math.Max(fetchedBytes, withheldBytes);
        _limit = Math.Max(_limit - (_limit / 32), length <= PeerLimits.InlineBytes ? 2 * length : 0);
    }

    /// <summary>A value that this node has read from its own memory says nothing about the link.</summary>
    private BatchCall CreateRound() => new(time) { MovedBytes = key => _reads.GetValueOrDefault(key).Fetched };
}
