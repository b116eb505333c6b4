using System.Numerics;
using System.Runtime.InteropServices;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>The removal of one tag, with its sequence number on this node. It takes 28 bytes.</summary>
[StructLayout(LayoutKind.Sequential, Pack = 4)]
internal readonly record struct TagRow(ulong Tag, ulong Clock, uint Origin, long Number)
{
    public EntryVersion Version => new(Clock, Origin);

    public ulong Digest => StableHash.Mix(StableHash.Mix(StableHash.Mix(Tag) + Clock) + Origin);
}

/// <summary>
/// An append-only list of removals in the order of their numbers, with a hash index of each tag's last row. A row never changes, so
/// <see cref="Find"/> needs no lock beside one writer. The garbage collector sees two arrays without references.
/// </summary>
internal sealed class TagRows(int capacity)
{
    private readonly TagRow[] _rows = new TagRow[capacity];

    /// <summary>Open addressing with linear probing, at most two thirds full. A slot has the position of a row plus 1, or 0.</summary>
    private readonly int[] _slots = new int[BitOperations.RoundUpToPowerOf2((uint)(capacity * 3 / 2) + 1)];
    private int _length;

    public bool IsFull => _length == _rows.Length;

    /// <summary>The last row of the tag; default if there is none.</summary>
    public TagRow Find(ulong tag) => Probe(tag, out _) is > 0 and var found ? _rows[found - 1] : default;

    public void Append(in TagRow row)
    {
        Probe(row.Tag, out var slot);
        _rows[_length++] = row;
        Volatile.Write(ref _slots[slot], _length);
    }

    /// <summary>The last rows of their tags whose numbers are above this one.</summary>
    public IEnumerable<TagRow> Since(long number)
    {
        var found = _rows.AsSpan(0, _length).BinarySearch(new RowNumber(number));
        for (var position = found < 0 ? ~found : found + 1; position < _length; position++)
        {
            if (Probe(_rows[position].Tag, out _) == position + 1)
            {
                yield return _rows[position];
            }
        }
    }

    private int Probe(ulong tag, out int slot)
    {
        // Visitors may choose tags, and their hash is public. HashCode has a random seed.
        var mask = _slots.Length - 1;
        for (slot = HashCode.Combine((uint)tag, (uint)(tag >> 32)) & mask; ; slot = (slot + 1) & mask)
        {
            var found = Volatile.Read(ref _slots[slot]);
            if (found == 0 || _rows[found - 1].Tag == tag)
            {
                return found;
            }
        }
    }

    private readonly struct RowNumber(long number) : IComparable<TagRow>
    {
        public int CompareTo(TagRow other) => number.CompareTo(other.Number);
    }
}
