using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// The prefixes that were cleared lately. Each stands for the tombstones of all keys that begin with it: one for each key would not fit into their share of the budget.
/// Like a tombstone it stays for as long as another node may come back with an older copy. Thread-safe; reads take no lock.
/// </summary>
/// <param name="lifetime">How long a clear is remembered, in milliseconds in which the process runs.</param>
internal sealed class ClearedPrefixes(long lifetime)
{
    /// <summary>A megabyte or so, which is small beside any budget.</summary>
    public const int Maximum = 10_000;

    private readonly Lock _lock = new();
    private readonly ConcurrentDictionary<byte[], Clear> _clears = new(new Bytes());

    /// <summary>The lengths that prefixes have. A key is looked up once for each.</summary>
    private volatile int[] _lengths = [];
    private int _count;
    private long _now;
    private bool _isChanged;

    public bool IsEmpty => Volatile.Read(ref _count) == 0;

    /// <summary>No further prefix is remembered.</summary>
    public bool IsFull => Volatile.Read(ref _count) >= Maximum;

    /// <summary>The number of the last clear; each that this node learns of has the next one.</summary>
    public long LastNumber { get; private set; }

    /// <summary>The removed tags, which members tell each other as they do prefixes.</summary>
    public RemovedTags Tags { get; } = new();

    /// <summary>Remembers a clear. False if it changes nothing, because a later one of the same or of a shorter prefix is known.</summary>
    /// <exception cref="InvalidOperationException">There are too many.</exception>
    public bool Add(in PrefixClear clear)
    {
        var prefix = clear.Prefix.ToArray();
        lock (_lock)
        {
            if (RemovedTags.IsRecord(prefix))
            {
                return Tags.Add(clear with { Prefix = prefix }, ++LastNumber);
            }

            if (TryFind(prefix, out var known) && known >= clear.Version)
            {
                return false;
            }

            if (!_clears.ContainsKey(prefix))
            {
                if (_count >= Maximum)
                {
                    throw new InvalidOperationException(
                        $"{Maximum} different prefixes were cleared within {TimeSpan.FromMilliseconds(lifetime)} (Replication.TombstoneLifetime), which is as many as a node remembers. Clear a shorter prefix that they have in common."
                    );
                }

                _count++;
            }

            _lengths = [.. _lengths.Union([prefix.Length])];
            _clears[prefix] = new Clear(clear.Version, ++LastNumber, _now + lifetime);
            return _isChanged = true;
        }
    }

    /// <summary>The version below which entries of this key count as removed.</summary>
    public bool TryFind(ReadOnlySpan<byte> key, out EntryVersion version)
    {
        version = default;
        if (IsEmpty || EntryKey.IsPinned(key))
        {
            return false;
        }

        var byPrefix = _clears.GetAlternateLookup<ReadOnlySpan<byte>>();
        foreach (var length in _lengths)
        {
            if (key.Length >= length && byPrefix.TryGetValue(key[..length], out var found) && found.Version > version)
            {
                version = found.Version;
            }
        }

        return version != default;
    }

    /// <summary>The clears that this node has learned of since <paramref name="number"/>, the first ones first.</summary>
    public IReadOnlyList<(long Number, PrefixClear Clear)> Since(long number)
    {
        lock (_lock)
        {
            return number >= LastNumber
                ? []
                :
                [
                    .. _clears
                        .Where(clear => clear.Value.Number > number)
                        .Select(static clear => (clear.Value.Number, Clear: new PrefixClear(clear.Key, clear.Value.Version)))
                        .Concat(Tags.Since(number))
                        .OrderBy(static clear => clear.Number),
                ];
        }
    }

    /// <summary>Counts time in which the process runs. True if entries that count as removed may still take memory.</summary>
    public bool Pass(long milliseconds)
    {
        lock (_lock)
        {
            _now += milliseconds;
            var isDue = _isChanged || _clears.Any(clear => clear.Value.ForgetAt <= _now);
            _isChanged = false;
            return isDue;
        }
    }

    /// <summary>Forgets the clears whose time is over, or all. Before that their entries must have been removed, also those that came in just when the clear did.</summary>
    public void Forget(bool all)
    {
        lock (_lock)
        {
            foreach (var (prefix, _) in _clears.Where(clear => all || clear.Value.ForgetAt <= _now))
            {
                _clears.TryRemove(prefix, out _);
                _count--;
            }

            _lengths = [.. _clears.Select(static clear => clear.Key.Length).Distinct()];
        }
    }

    private sealed record Clear(EntryVersion Version, long Number, long ForgetAt);

    private sealed class Bytes : IEqualityComparer<byte[]>, IAlternateEqualityComparer<ReadOnlySpan<byte>, byte[]>
    {
        public bool Equals(byte[]? x, byte[]? y) => x.AsSpan().SequenceEqual(y);

        public bool Equals(ReadOnlySpan<byte> alternate, byte[] other) => alternate.SequenceEqual(other);

        public int GetHashCode([DisallowNull] byte[] obj) => GetHashCode(obj.AsSpan());

        public int GetHashCode(ReadOnlySpan<byte> alternate)
        {
            var hash = default(HashCode);
            hash.AddBytes(alternate);
            return hash.ToHashCode();
        }

        public byte[] Create(ReadOnlySpan<byte> alternate) => alternate.ToArray();
    }
}
