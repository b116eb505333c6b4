using System.Runtime.InteropServices;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>Takes the place of the value in an entry whose value is on disk. The files contain nothing but values.</summary>
/// <param name="Position">The value's position in the <see cref="SegmentRing"/>.</param>
/// <param name="Length">The value's length.</param>
/// <param name="Checksum">The CRC-32C of the value, continued from <see cref="SeedOf"/>.</param>
/// <param name="UsedAt">The shard's tick at the last use since the value left memory; 0 if there was none.</param>
[StructLayout(LayoutKind.Sequential, Pack = 1)]
internal readonly record struct DiskPointer(long Position, int Length, uint Checksum, uint UsedAt = 0)
{
    public const int Bytes = 20;

    /// <summary>Makes the checksum cover the key and the version.</summary>
    public static uint SeedOf(ReadOnlySpan<byte> key, EntryVersion version) => (uint)EntryDigest.Of(key, version, isTombstone: false);

    public static DiskPointer Of(PageMemory memory, uint handle) => MemoryMarshal.Read<DiskPointer>(PlaceIn(memory, handle));

    public void WriteTo(PageMemory memory, uint handle) => WriteTo(PlaceIn(memory, handle));

    public void WriteTo(Span<byte> destination) => MemoryMarshal.Write(destination, this);

    private static Span<byte> PlaceIn(PageMemory memory, uint handle) => memory.Chunk(handle)[memory.Header(handle).Shape.ValueOffset..];
}
