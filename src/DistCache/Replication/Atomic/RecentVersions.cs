using System.Diagnostics.CodeAnalysis;
using DistCache.Entries;

namespace DistCache.Replication;

/// <summary>Remembers something about each of the last versions that it was asked about. Thread-safe.</summary>
internal sealed class RecentVersions<T>
{
    /// <summary>More changes, copies or refused writes than one node gets in the time that a message can be under way twice.</summary>
    private const int Capacity = 4_096;

    private readonly Lock _lock = new();
    private readonly Dictionary<EntryVersion, T> _values = [];
    private readonly Queue<EntryVersion> _oldest = new();

    public bool TryGet(EntryVersion version, [MaybeNullWhen(false)] out T value)
    {
        lock (_lock)
        {
            return _values.TryGetValue(version, out value);
        }
    }

    /// <summary>What was remembered first of this version: <paramref name="value"/>, if it is new.</summary>
    public T GetOrAdd(EntryVersion version, T value)
    {
        lock (_lock)
        {
            if (!_values.TryAdd(version, value))
            {
                return _values[version];
            }

            _oldest.Enqueue(version);
            if (_oldest.Count > Capacity)
            {
                _values.Remove(_oldest.Dequeue());
            }

            return value;
        }
    }
}
