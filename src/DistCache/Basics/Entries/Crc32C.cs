using System.Buffers.Binary;
using System.Numerics;

namespace DistCache.Entries;

/// <summary>CRC-32C (Castagnoli), for which processors have an instruction. The checksum of "123456789" is E3069283.</summary>
internal static class Crc32C
{
    /// <summary>
    /// Computes the checksum. To continue the checksum of earlier bytes, pass that checksum as <paramref name="before"/>.
    /// </summary>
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
