using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>Writes and reads the messages that control the channel itself; docs/internals/wire-protocol.md lists them.</summary>
internal static class ControlCodec
{
    private const int MaximumSeedHashes = 1_024;

    public static void Write(MessageBuffer buffer, uint id, ulong clock, Chunk chunk) =>
        new BodyWriter(buffer, MessageKind.Chunk, id, clock).Write(chunk.WholeBytes).Write(chunk.Offset).Value(chunk.Part).End();

    public static Chunk ReadChunk(ref BodyReader reader) =>
        new((int)reader.ReadUpTo(TransportLimits.MaximumMessageBytes), reader.ReadInt32(), reader.ReadBytes(PeerLimits.ChunkBytes));

    public static byte[] Write(Hello hello) =>
        new BodyWriter(new MessageBuffer(), MessageKind.Hello, 0, hello.Clock)
            .Write(hello.Protocol)
            .Write(hello.Cluster)
            .Write(hello.Identity.Name.ToString())
            .Write(hello.Identity.Incarnation)
            .Write(hello.Nonce.Span)
            .Write((int)hello.Channel)
            .Write(hello.HasSecret)
            .Write((ulong)hello.Features)
            .Write(hello.Application)
            .List(hello.SeedHashes, static (ref writer, hash) => writer.Write(hash))
            .End()
            .ToArray();

    /// <summary>Checks the protocol version before it reads the later fields, because another version may have different fields.</summary>
    public static Hello ReadHello(ReadOnlyMemory<byte> message) => ReadWhole(message, static (ref reader) =>
        {
            var head = reader.ReadHead();
            var protocol =
                head.Kind == MessageKind.Hello
                    ? reader.ReadUInt32()
                    : throw ProtocolViolationException.Malformed(
                        $"The first message is of kind {(uint)head.Kind} with {head.Fields} fields, where Hello (1) is expected."
                    );
            if (protocol != TransportLimits.ProtocolVersion)
            {
                throw ProtocolViolationException.Mismatch(
                    "protocol",
                    $"The protocol version {protocol}, where {TransportLimits.ProtocolVersion} is spoken."
                );
            }

            return new Hello(
                protocol,
                reader.ReadText(TransportLimits.ClusterNameBytes),
                new NodeIdentity(reader.ReadNodeName(), reader.ReadInt64()),
                reader.ReadExactly(Hello.NonceBytes, "A nonce").ToArray(),
                head.Clock,
                reader.ReadEnum(PeerChannel.Bulk),
                reader.ReadBoolean()
            )
            {
                Features = reader.HasMore ? (PeerFeatures)reader.ReadUInt64() : PeerFeatures.None,
                Application = reader.HasMore ? reader.ReadText(TransportLimits.ApplicationNameBytes) : "",
                SeedHashes = reader.HasMore ? reader.ReadList(static (ref hashes) => hashes.ReadUInt64(), MaximumSeedHashes) : [],
            };
        });

    public static byte[] WriteProof(ulong clock, byte[] proof) =>
        new BodyWriter(new MessageBuffer(), MessageKind.Proof, 0, clock).Write(proof).End().ToArray();

    public static ReadOnlyMemory<byte> ReadProof(ReadOnlyMemory<byte> message) =>
        ReadWhole(message, static (ref reader) =>
            reader.ReadHead().Kind is var kind && kind == MessageKind.Proof
                ? reader.ReadBytes(SharedSecretProof.Bytes)
                : throw ProtocolViolationException.WrongSecret(
                    $"A message of kind {(uint)kind}, where the proof of the shared secret (3) is expected."
                )
        );

    private static T ReadWhole<T>(ReadOnlyMemory<byte> message, ReadElement<T> read)
    {
        try
        {
            var reader = new BodyReader(message);
            var result = read(ref reader);
            reader.End();
            return result;
        }
        catch (Exception exception) when (ProtocolViolationException.IsUnreadable(exception))
        {
            throw ProtocolViolationException.Of(exception);
        }
    }
}

/// <summary>A part of a message that is too long to be sent in one piece.</summary>
/// <param name="WholeBytes">The length of the whole message.</param>
/// <param name="Offset">The part's offset in the message. The parts of a message arrive in order.</param>
/// <param name="Part">The part's bytes.</param>
internal readonly record struct Chunk(int WholeBytes, int Offset, ReadOnlyMemory<byte> Part);
