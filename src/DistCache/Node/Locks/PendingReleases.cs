using System.Runtime.InteropServices;
using DistCache.Entries;

namespace DistCache.Locks;

/// <summary>The releases that have failed or follow a failed call, and that are still being retried. Thread-safe.</summary>
internal sealed class PendingReleases(TimeProvider time)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<ulong, LinkedList<Release>> _byKey = [];

    /// <summary>Expired releases are removed only after as many additions as the last sweep has left, so sweeps cost little.</summary>
    private int _additionsUntilSweep;

    /// <summary>Notes a release until it is passed to <see cref="Remove"/>, or the lease has ended.</summary>
    public LinkedListNode<Release> Add(ReadOnlySpan<byte> key, TimeSpan lease)
    {
        var release = new Release(StableHash.Compute(key), time.GetTimestamp(), lease);
        lock (_lock)
        {
            if (_additionsUntilSweep-- == 0)
            {
                SweepLocked();
            }

            return (CollectionsMarshal.GetValueRefOrAddDefault(_byKey, release.Key, out _) ??= []).AddFirst(release);
        }
    }

    public void Remove(LinkedListNode<Release> place)
    {
        lock (_lock)
        {
            RemoveLocked(place);
        }
    }

    public bool Contains(ReadOnlySpan<byte> key)
    {
        lock (_lock)
        {
            var releases = _byKey.GetValueOrDefault(StableHash.Compute(key));
            while (releases?.First is { } newest && HasEnded(newest.Value))
            {
                RemoveLocked(newest);
            }

            return releases?.Count > 0;
        }
    }

    private void SweepLocked()
    {
        foreach (var releases in _byKey.Values)
        {
            for (var next = releases.First; next is { } place; )
            {
                next = place.Next;
                if (HasEnded(place.Value))
                {
                    RemoveLocked(place);
                }
            }
        }

        _byKey.TrimExcess();
        _additionsUntilSweep = _byKey.Values.Sum(static releases => releases.Count);
    }

    private void RemoveLocked(LinkedListNode<Release> place)
    {
        var releases = place.List;
        releases?.Remove(place);
        if (releases?.Count == 0)
        {
            _byKey.Remove(place.Value.Key);
        }
    }

    private bool HasEnded(in Release release) => time.GetElapsedTime(release.Since) >= release.Lease;

    internal readonly record struct Release(ulong Key, long Since, TimeSpan Lease);
}
