using DistCache.Redis.Values;

namespace DistCache.Redis.Scripts;

/// <summary>
/// Remembers which of its declared keys a script has read in its last run, so that the next run can fetch them in one round trip instead of
/// one after another. It also remembers whether the script writes. A wrong forecast only costs time, so runs share it without a lock.
/// </summary>
internal sealed class KeyForecast
{
    /// <summary>One bit for each position in <c>KEYS</c>.</summary>
    private const int Positions = 64;

    private ulong _read;
    private ulong _withValue;
    private bool _hasRun;
    private bool _hasWritten;

    /// <summary>A run has written. Before the first run that is assumed.</summary>
    public bool Writes => _hasWritten || !_hasRun;

    public async ValueTask<Dictionary<ReadOnlyMemory<byte>, RedisEntry>> ReadAheadAsync(RedisStore store, ReadOnlyMemory<byte>[] declared)
    {
        var (read, withValue) = (_read, _withValue);
        var expected = declared.Take(Positions).Index().Where(key => Has(read, key.Index));
        var reads = expected
            .DistinctBy(static key => key.Item, BytesComparer.Instance)
            .Select(key => (Key: key.Item, Entry: store.ReadToChangeAsync(key.Item, Has(withValue, key.Index)).AsTask()))
            .ToList();

        // A read that fails is repeated if the script needs its key.
        await Task.WhenAll(reads.Select(static Task (one) => one.Entry)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return reads
            .Where(static one => one.Entry.IsCompletedSuccessfully)
            .ToDictionary(static one => one.Key, static one => one.Entry.Result, BytesComparer.Instance);
    }

    public void Learn(StagingStore store, ReadOnlyMemory<byte>[] declared)
    {
        var (read, withValue) = (0UL, 0UL);
        for (var i = 0; i < Math.Min(declared.Length, Positions); i++)
        {
            if (store.Find(declared[i]) is { IsRead: true } staged)
            {
                read |= 1UL << i;
                withValue |= staged.IsValueRead ? 1UL << i : 0;
            }
        }

        (_read, _withValue, _hasRun) = (read, withValue, true);
        _hasWritten |= store.HasWrites;
    }

    private static bool Has(ulong positions, int index) => ((positions >> index) & 1) != 0;
}
