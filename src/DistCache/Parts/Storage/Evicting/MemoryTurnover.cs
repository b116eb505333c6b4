namespace DistCache.Storage;

/// <summary>
/// Counts the bytes that writes add to a store. In a full store, writes evict as many bytes as they add, so this count measures how fast
/// unused entries approach their eviction. Thread-safe.
/// </summary>
internal sealed class MemoryTurnover(long sizeLimit)
{
    /// <summary>A use that is reported one or two steps late still arrives long before the entry would be evicted.</summary>
    private const int StepsPerBudget = 16;

    private readonly long _stepBytes = sizeLimit / StepsPerBudget;
    private long _bytes;

    /// <summary>Another sixteenth of the budget was added. Raised on the writer's thread, which holds no lock of the store.</summary>
    public event Action? Advanced;

    public void Add(long bytes)
    {
        if (bytes > 0 && Interlocked.Add(ref _bytes, bytes) % _stepBytes < bytes)
        {
            Advanced?.Invoke();
        }
    }
}
