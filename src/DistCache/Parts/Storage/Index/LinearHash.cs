using System.Buffers.Binary;

namespace DistCache.Storage;

/// <summary>Linear hashing (Litwin, 1980): determines the bucket of a key while buckets are split and joined one at a time.</summary>
/// <remarks>
/// A key belongs to base bucket b of n. If b was split, the lowest bits of the key's 32 split bits select piece k. The bucket number is k ×
/// n + b. Buckets below <see cref="NextSplit"/> use level + 1 bits, the others level bits.
/// Scans go in the order of (b, reversed split bits). In that order every bucket is one interval, whatever was split or joined.
/// </remarks>
/// <param name="BaseBuckets">The initial and smallest number of buckets.</param>
/// <param name="Level">How often all buckets were split.</param>
/// <param name="NextSplit">The bucket that is split next.</param>
internal readonly record struct LinearHash(int BaseBuckets, int Level, int NextSplit)
{
    public int BucketCount => (BaseBuckets << Level) + NextSplit;

    public static uint PositionOf(ulong keyHash) => Reverse(HashBits.SplitBits(keyHash));

    public int BucketOf(ulong keyHash) => BucketOf(HashBits.BaseBucket(keyHash, BaseBuckets), HashBits.SplitBits(keyHash));

    /// <summary>
    /// The bucket at (<paramref name="baseBucket"/>, <paramref name="position"/>) in scan order, and the end of its interval.
    /// </summary>
    public int BucketAt(int baseBucket, uint position, out ulong end)
    {
        var bits = Reverse(position);
        var width = 1UL << (32 - LevelOf(baseBucket, bits));
        end = (position & ~(width - 1)) + width;
        return BucketOf(baseBucket, bits);
    }

    /// <summary>Adds a bucket: some entries of <paramref name="source"/> move to <paramref name="target"/>.</summary>
    public LinearHash Split(out int source, out int target)
    {
        source = NextSplit;
        target = BucketCount;
        return NextSplit + 1 == BaseBuckets << Level ? new(BaseBuckets, Level + 1, 0) : this with { NextSplit = NextSplit + 1 };
    }

    /// <summary>Reverses <see cref="Split"/>. Must not be called when only the base buckets are left.</summary>
    public LinearHash Join(out int source, out int target)
    {
        var joined =
            NextSplit == 0
                ? new LinearHash(BaseBuckets, Level - 1, (BaseBuckets << (Level - 1)) - 1)
                : this with
                {
                    NextSplit = NextSplit - 1,
                };
        target = joined.NextSplit;
        source = joined.BucketCount;
        return joined;
    }

    private int BucketOf(int baseBucket, uint bits) => ((int)(bits & ((1u << LevelOf(baseBucket, bits)) - 1)) * BaseBuckets) + baseBucket;

    /// <summary>Branch-free, because the processor could not predict whether a bucket is already split.</summary>
    private int LevelOf(int baseBucket, uint bits) =>
        Level + (int)((uint)(((int)(bits & ((1u << Level) - 1)) * BaseBuckets) + baseBucket - NextSplit) >> 31);

    private static uint Reverse(uint bits)
    {
        bits = (bits >> 1 & 0x55555555) | (bits & 0x55555555) << 1;
        bits = (bits >> 2 & 0x33333333) | (bits & 0x33333333) << 2;
        bits = (bits >> 4 & 0x0F0F0F0F) | (bits & 0x0F0F0F0F) << 4;
        return BinaryPrimitives.ReverseEndianness(bits);
    }
}
