using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;

namespace DistCache.Storage;

/// <summary>
/// One cache line of the index. It has places for ten entries, filled from 0 on without gaps.
/// <code>
///  0 40  handles
/// 40 10  the low byte of each hash: rules out nearly all other keys without reading their entries
/// 50 10  the high byte of each slot: a scan of one slot reads 1/256 of the entries
/// 60  4  the number of the overflow bucket, from 1 on; 0 for none
/// </code>
/// </summary>
[StructLayout(LayoutKind.Sequential)]
internal struct Bucket
{
    public const int Bytes = 64;
    public const int Capacity = 10;

    public TenHandles Handles;
    public TenBytes HashTags;
    public TenBytes SlotTags;
    public int Overflow;

    /// <summary>Bit i is set if entry i may have this tag. Bits of empty places may be set too.</summary>
    public readonly uint Match(byte hashTag)
    {
        // Loads sixteen bytes: the ten tags, and six slot tags that are masked out.
        var tags = Vector128.LoadUnsafe(ref Unsafe.As<TenBytes, byte>(ref Unsafe.AsRef(in HashTags)));
        return Vector128.Equals(tags, Vector128.Create(hashTag)).ExtractMostSignificantBits() & ((1u << Capacity) - 1);
    }

    public readonly int Count
    {
        get
        {
            var count = 0;
            while (count < Capacity && Handles[count] != 0)
            {
                count++;
            }

            return count;
        }
    }

    /// <summary>Places are filled from 0 on, so the last one decides.</summary>
    public readonly bool IsFull => Handles[Capacity - 1] != 0;

    public void Put(int place, uint handle, byte hashTag, byte slotTag)
    {
        Handles[place] = handle;
        HashTags[place] = hashTag;
        SlotTags[place] = slotTag;
    }

    public static int Next(ref uint matches)
    {
        var place = BitOperations.TrailingZeroCount(matches);
        matches &= matches - 1;
        return place;
    }

    [InlineArray(Capacity)]
    public struct TenHandles
    {
        private uint _first;
    }

    [InlineArray(Capacity)]
    public struct TenBytes
    {
        private byte _first;
    }
}
