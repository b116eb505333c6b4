using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;

namespace DistCache.Web;

/// <summary>
/// What an instance tells the others about its Data Protection keys. It contains no secret: every cookie shows the id of its key.
/// <code>
/// flags (1) | key id (16) | hash of the application name (8) | hash of the program's name (8) | length (2) | node name in UTF-8
/// </code>
/// Numbers are big-endian. A reader ignores further bytes and flags.
/// </summary>
/// <param name="NodeName">The sender.</param>
/// <param name="KeyId">The current key of the sender's secret.</param>
/// <param name="ApplicationHash">Stands for the application name of the derived keys.</param>
/// <param name="ProgramHash">Stands for the name of the sender's entry assembly.</param>
/// <param name="UsesStoredRing">The sender still protects new data with a stored key ring.</param>
/// <param name="WantsAnswers">The sender has just begun to listen, so it may have missed the announcements of the others.</param>
internal sealed record KeyAnnouncement(
    string NodeName,
    Guid KeyId,
    ulong ApplicationHash,
    ulong ProgramHash,
    bool UsesStoredRing,
    bool WantsAnswers
)
{
    private const int HeaderBytes = 35;
    private const int StoredRingFlag = 1;
    private const int AnswersFlag = 2;

    public static ulong HashOf(string name) => BinaryPrimitives.ReadUInt64BigEndian(SHA256.HashData(Encoding.UTF8.GetBytes(name)));

    /// <summary>Null if the bytes are too few to be an announcement.</summary>
    public static KeyAnnouncement? Read(ReadOnlySpan<byte> bytes) =>
        bytes.Length >= HeaderBytes
        && BinaryPrimitives.ReadUInt16BigEndian(bytes[33..]) is var length
        && HeaderBytes + length <= bytes.Length
            ? new(
                Encoding.UTF8.GetString(bytes.Slice(HeaderBytes, length)),
                new Guid(bytes[1..17], bigEndian: true),
                BinaryPrimitives.ReadUInt64BigEndian(bytes[17..]),
                BinaryPrimitives.ReadUInt64BigEndian(bytes[25..]),
                (bytes[0] & StoredRingFlag) != 0,
                (bytes[0] & AnswersFlag) != 0
            )
            : null;

    public byte[] ToBytes()
    {
        var name = Encoding.UTF8.GetBytes(NodeName);
        var bytes = new byte[HeaderBytes + name.Length];
        bytes[0] = (byte)((UsesStoredRing ? StoredRingFlag : 0) | (WantsAnswers ? AnswersFlag : 0));
        KeyId.TryWriteBytes(bytes.AsSpan(1), bigEndian: true, out _);
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(17), ApplicationHash);
        BinaryPrimitives.WriteUInt64BigEndian(bytes.AsSpan(25), ProgramHash);
        BinaryPrimitives.WriteUInt16BigEndian(bytes.AsSpan(33), (ushort)name.Length);
        name.CopyTo(bytes, HeaderBytes);
        return bytes;
    }
}
