namespace DistCache.Hybrid;

/// <summary>
/// Bounds the objects that all <see cref="ObjectTable"/>s of a node keep in the heap, with second-chance eviction. All tables are modified
/// here under one lock, so that the count matches their contents exactly. Hits take no lock.
/// </summary>
/// <param name="sizeLimit">The bytes that the objects may take; 0 to keep none.</param>
/// <param name="time">The clock of the objects' lifetimes.</param>
internal sealed class ObjectMemory(long sizeLimit, TimeProvider time)
{
    /// <summary>
    /// An object that can be read from the cluster again may take at most 1/16 of the limit, or it would evict too many others.
    /// </summary>
    private const int LargestPart = 16;

    /// <summary>Skip at most this many recently used objects, then evict regardless.</summary>
    private const int SecondChances = 100;

    /// <summary>When the memory is full, only one in this many serialized objects read from the cluster is admitted.</summary>
    private const int AdmissionInterval = 32;

    private readonly Lock _lock = new();
    private readonly LinkedList<KeptObject> _order = new();
    private long _bytes;
    private long _surplusBytes;
    private uint _refusals;

    public long SizeLimit => sizeLimit;

    /// <summary>The total size of the objects in bytes.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>Whether an object that the cluster has too is small enough to be kept.</summary>
    public bool MayKeepCopy(long bytes) => bytes <= sizeLimit / LargestPart;

    /// <summary>
    /// Whether a serialized object that was read from the cluster is worth keeping. It saves its next reader little, and if more objects
    /// are in use than fit, keeping each would only give the garbage collector work. A popular object still gets in after some reads.
    /// </summary>
    public bool Admits(long bytes)
    {
        if (Bytes + bytes <= sizeLimit)
        {
            return true;
        }

        _refusals++;
        return _refusals % AdmissionInterval == 0;
    }

    /// <summary>Puts an object into its table, in place of whatever the key has.</summary>
    public void Add(KeptObject added)
    {
        lock (_lock)
        {
            AddLocked(added);
        }
    }

    /// <summary>Puts an object into its table only if the key still has the expected object; null expects no object.</summary>
    public void Replace(KeptObject? expected, KeptObject added)
    {
        lock (_lock)
        {
            if (ReferenceEquals(added.Table.GetValueOrDefault(added.Key), expected))
            {
                AddLocked(added);
            }
        }
    }

    /// <summary>Removes an object. False if its table does not have it any more.</summary>
    public bool Remove(KeptObject kept)
    {
        lock (_lock)
        {
            return RemoveLocked(kept);
        }
    }

    private void AddLocked(KeptObject added)
    {
        // The earlier object stays in the table until it is replaced, so that a reader always finds one of the two.
        if (added.Table.TryGetValue(added.Key, out var earlier))
        {
            UncountLocked(earlier);
        }

        if (added.Bytes > sizeLimit || !TryMakeRoomLocked(added))
        {
            added.Table.TryRemove(added.Key, out _);
            return;
        }

        added.Place = _order.AddLast(added);
        added.Table[added.Key] = added;
        CountLocked(added, 1);
    }

    /// <summary>False if spared objects are in the way of an object that can be read from the cluster again.</summary>
    private bool TryMakeRoomLocked(KeptObject added)
    {
        var spared = 0;
        for (var chances = SecondChances; _bytes + added.Bytes > sizeLimit && _order.First is { } oldest; )
        {
            var isSpared = IsSparedLocked(oldest.Value, added);
            if (isSpared && !added.IsOnlyCopy && ++spared > SecondChances)
            {
                return false;
            }

            if (isSpared || (oldest.Value.IsUsed && chances-- > 0))
            {
                oldest.Value.IsUsed = false;
                _order.RemoveFirst();
                _order.AddLast(oldest);
            }
            else
            {
                RemoveLocked(oldest.Value);
            }
        }

        return true;
    }

    /// <summary>Whether the object is a live only copy that would stay if all objects counted by their serialized length.</summary>
    private bool IsSparedLocked(KeptObject kept, KeptObject added) =>
        kept.IsOnlyCopy
        && _bytes - _surplusBytes + added.Bytes - added.SurplusBytes <= sizeLimit
        && time.GetTimestamp() < kept.End.Timestamp;

    private bool RemoveLocked(KeptObject kept)
    {
        if (kept.Place is null)
        {
            return false;
        }

        UncountLocked(kept);
        return kept.Table.TryRemove(kept.Key, out _);
    }

    private void UncountLocked(KeptObject kept)
    {
        _order.Remove(kept.Place!);
        kept.Place = null;
        CountLocked(kept, -1);
    }

    private void CountLocked(KeptObject kept, int sign)
    {
        _bytes += sign * kept.Bytes;
        _surplusBytes += sign * kept.SurplusBytes;
    }
}
