using System.Buffers.Binary;
using System.Numerics;

namespace DistCache.Entries;

/// <summary>CRC-32C (Castagnoli), which processors compute. The checksum of "123456789" is E3069283.</summary>
internal static class Crc32C
{
    /// <summary>The checksum of the bytes, together with earlier ones whose checksum is <paramref name="before"/>.</summary>
    public static uint Of(ReadOnlySpan<byte> bytes, uint before = 0)
    {
        var state = ~before;
        for (; bytes.Length >= sizeof(ulong); bytes = bytes[sizeof(ulong)..])
        {
            state = BitOperations.Crc32C(state, BinaryPrimitives.ReadUInt64LittleEndian(bytes));
        }

        foreach (var b in bytes)
        {
            state = BitOperations.Crc32C(state, b);
        }

        return ~state;
    }
}
