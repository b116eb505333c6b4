using System.Buffers.Binary;
using System.Runtime.InteropServices;
using DistCache.Protocol;
using MessagePack;

namespace DistCache.Transport;

/// <summary>
/// How one kind of message is written and read, and which kind answers it. Keys and values of a decoded message refer to the received
/// bytes.
/// </summary>
internal sealed record MessageFormat(MessageKind Kind, MessageKind Reply, Type Type, WriteElement<object> Write, ReadElement<object> Read)
{
    /// <summary>The maximum length of a trace context; more than the W3C format needs.</summary>
    private const int TraceBytes = 100;

    /// <summary>All kinds of message, as listed in docs/wire-protocol.md. The number of a kind is never reused.</summary>
    public static readonly MessageFormat[] All =
    [
        Of(
            9,
            (ref w, m) => w.Write((int)m.Kind).Reason(m.Reason),
            (ref r) => new PeerFault(r.ReadEnum(FaultKind.NotListening), r.ReadReason())
        ),
        // Entries
        Of(16, WriteRead, (ref r) =>
            new ReadRequest(r.ReadKey(), r.ReadUInt64(), r.ReadBoolean(), r.ReadBoolean(), r.ReadBoolean())
            {
                Holder = r.HasOptional(MessagePackType.Integer) ? r.ReadUInt32() : 0,
                Trace = r.HasOptional(MessagePackType.String) && r.ReadText(TraceBytes) is { Length: > 0 } trace ? trace : null,
            }
        ),
        Of(
            17,
            (ref w, m) =>
                w.Write((int)m.Outcome)
                    .Write((int)m.Role)
                    .Write(m.SlotMapHash)
                    .Write(m.Version)
                    .Write(m.Remaining)
                    .Value(m.Value)
                    .List(m.Holders, (ref w, holder) => w.Write(holder)),
            (ref r) =>
                new ReadReply(
                    r.ReadEnum(ReadOutcome.NotMine),
                    r.ReadEnum(SlotRole.Primary),
                    r.ReadUInt64(),
                    r.ReadVersion(),
                    r.ReadRemaining(),
                    r.ReadValue()
                )
                {
                    Holders = r.ReadList(ElementCodec.ReadAddress, TransportLimits.MemberRecords),
                }
        ),
        Of(
            18,
            (ref w, m) =>
                w.Write(m.Key.Span)
                    .Write(m.Remove)
                    .Write(m.Version)
                    .Write(m.Remaining)
                    .Value(m.Value)
                    .Write((int)m.Ack)
                    .Write(m.SlotMapHash)
                    .Write(m.SkipsPrimary),
            (ref r) =>
                new WriteRequest(
                    r.ReadKey(),
                    r.ReadBoolean(),
                    r.ReadVersion(),
                    r.ReadRemaining(),
                    r.ReadValue(),
                    r.ReadEnum(WriteAck.All),
                    r.ReadUInt64(),
                    r.ReadBoolean()
                )
        ),
        Of(
            19,
            (ref w, m) => w.Write((int)m.Outcome).Write(m.SlotMapHash).Write(m.NeededCopies).Write(m.Copies),
            (ref r) => new WriteReply(r.ReadEnum(WriteOutcome.TooFewMembers), r.ReadUInt64(), r.ReadInt32(), r.ReadInt32())
        ),
        Of(
            20,
            (ref w, m) => w.Write(m.Entry).Write(m.SlotMapHash).Write(m.IsTemporary),
            (ref r) => new ReplicateRequest(r.ReadEntry(), r.ReadUInt64(), r.ReadBoolean())
        ),
        Of(
            21,
            (ref w, m) => w.Write((int)m.Outcome).Write(m.Held).Write(m.SlotMapHash),
            (ref r) => new ReplicateReply(r.ReadEnum(ReplicateOutcome.Refused), r.ReadVersion(), r.ReadUInt64())
        ),
        Of(
            22,
            (ref w, m) =>
                w.List(m.Renewals, (ref w, renewal) => w.Array(3).Write(renewal.Key.Span).Write(renewal.Version).Write(renewal.Idle)),
            (ref r) =>
                new TouchRequest(r.ReadList((ref r) => r.ReadArray((ref r) => new Renewal(r.ReadKey(), r.ReadVersion(), r.ReadInt64()))))
        ),
        Of(23, Ack.Instance),
        Of(72, (ref w, m) => w.Write(m.Clears), (ref r) => new ClearRequest(r.ReadClears())),
        Of(73, ClearReply.Instance),
        Of(74, (ref w, m) => w.Write(m.After), (ref r) => new ClearedRequest(r.ReadInt64())),
        Of(75, (ref w, m) => w.Write(m.Clears).Write(m.Last), (ref r) => new ClearedReply(r.ReadClears(), r.ReadInt64())),
        // Near copies
        Of(88, (ref w, m) => w.Write(m.SlotMapHash), (ref r) => new LeaseRequest(r.ReadUInt64())),
        Of(
            89,
            (ref w, m) => w.Write(m.Holder).Write(m.Session).Write(m.Drops).Write(m.Milliseconds),
            (ref r) => new LeaseReply(r.ReadUInt32(), r.ReadUInt64(), r.ReadUInt64(), r.ReadInt32())
        ),
        Of(
            90,
            (ref w, m) => w.Write(m.Session).Write(m.Number).Write(m.Bucket),
            (ref r) => new DropRequest(r.ReadUInt64(), r.ReadUInt64(), r.ReadUInt32()),
            reply: 23
        ),
        Of(
            92,
            (ref w, m) => w.Write(m.Number).Write(m.SlotMapHash).Write(m.Skipped),
            (ref r) => new RecallRequest(r.ReadUInt64(), r.ReadUInt64(), r.ReadIdentity())
        ),
        Of(93, (ref w, m) => w.Write(m.Number).Write(m.SlotMapHash), (ref r) => new RecallReply(r.ReadUInt64(), r.ReadUInt64())),
        // Members
        Of(32, (ref w, m) => w.Write(m.Target).Write(m.Updates), (ref r) => new ProbeRequest(r.ReadIdentity(), r.ReadMembers())),
        Of(33, (ref w, m) => w.Write(m.Updates), (ref r) => new ProbeReply(r.ReadMembers())),
        Of(
            34,
            (ref w, m) => w.Write(m.Target).Write(m.Address).Write(m.Updates),
            (ref r) => new IndirectProbeRequest(r.ReadIdentity(), r.ReadAddress(), r.ReadMembers())
        ),
        Of(
            35,
            (ref w, m) => w.Write(m.Reached).Write(m.Refused).Write(m.Updates),
            (ref r) => new IndirectProbeReply(r.ReadBoolean(), r.ReadBoolean(), r.ReadMembers())
        ),
        Of(36, (ref w, m) => w.Write(m.Updates), (ref r) => new GossipRequest(r.ReadMembers()), reply: 33),
        Of(38, (ref w, m) => w.Write(m.Members), (ref r) => new ExchangeRequest(r.ReadMembers())),
        Of(39, (ref w, m) => w.Write(m.Members), (ref r) => new ExchangeReply(r.ReadMembers())),
        // Takeover
        Of(48, (ref w, m) => w.Write(m.SlotMapHash), (ref r) => new SlotInventoryRequest(r.ReadUInt64())),
        Of(49, WriteInventory, (ref r) =>
            new SlotInventoryReply(
                r.ReadUInt64(),
                r.ReadSlots(),
                r.ReadList((ref r) => r.ReadArray((ref r) => new DepartedMember(r.ReadIdentity(), r.ReadInt32()))),
                r.ReadBoolean(),
                r.HasMore ? TimeSpan.FromMilliseconds((double)r.ReadInt32()) : default
            )
            {
                Silent = r.HasOptional(MessagePackType.Array) ? r.ReadList(ReadSilentOwner, TransportLimits.MemberRecords) : [],
            }
        ),
        Of(
            50,
            (ref w, m) => w.Write(m.Slots).Write(m.Cursor).Write(m.MaximumBytes),
            (ref r) => new TransferRequest(r.ReadSlots(), r.ReadUInt64(), r.ReadInt32())
        ),
        Of(
            51,
            (ref w, m) => w.List(m.Entries, (ref w, entry) => w.Write(entry)).Write(m.Cursor).Write(m.IsEnd).Write(m.Lookups),
            (ref r) => new TransferReply(r.ReadList(ElementCodec.ReadEntry), r.ReadUInt64(), r.ReadBoolean(), r.ReadInt64())
        ),
        Of(
            52,
            (ref w, m) => w.List(m.Held, (ref w, held) => w.Array(2).Write(held.Key.Span).Write(held.Version)).Write(m.SlotMapHash),
            (ref r) =>
                new CompareRequest(
                    r.ReadList((ref r) => r.ReadArray((ref r) => new KeyVersion(r.ReadKey(), r.ReadVersion()))),
                    r.ReadUInt64()
                )
        ),
        Of(
            53,
            (ref w, m) => w.Write(m.IsOwner).List(m.Lacking, (ref w, position) => w.Write(position)),
            (ref r) => new CompareReply(r.ReadBoolean(), r.ReadList((ref r) => r.ReadInt32()))
        ),
        Of(
            54,
            (ref w, m) =>
                w.Write(m.Slots).Write(MemoryMarshal.AsBytes<long>([.. m.Digests.Select(LittleEndian)]).ToArray()).Write(m.SlotMapHash),
            ReadDigest
        ),
        Of(55, (ref w, m) => w.Write(m.IsSameTable).Write(m.Differing), (ref r) => new DigestReply(r.ReadBoolean(), r.ReadSlots())),
        // Changes
        Of(
            64,
            (ref w, m) =>
                w.Write(m.Id).Write(m.Key.Span).Write(unchecked((ulong)m.By)).Write(m.WhenCreated).Write(m.SlotMapHash).Write(m.Deadline),
            (ref r) =>
            {
                var id = r.ReadVersion();
                return new IncrementRequest(r.ReadKey(), unchecked((long)r.ReadUInt64()), r.ReadRemaining(), r.ReadUInt64())
                {
                    Id = id,
                    Deadline = r.HasOptional(MessagePackType.Integer) ? r.ReadUInt64() : 0,
                };
            }
        ),
        Of(
            65,
            (ref w, m) =>
                w.Write((int)m.Outcome).Write(m.SlotMapHash).Write(m.Version).Write(unchecked((ulong)m.Number)).Write(m.AreOwnersSilent),
            (ref r) =>
                new ChangeReply(r.ReadEnum(ChangeOutcome.NotUpgraded), r.ReadUInt64(), r.ReadVersion(), unchecked((long)r.ReadUInt64()))
                {
                    AreOwnersSilent = r.HasOptional(MessagePackType.Boolean) && r.ReadBoolean(),
                }
        ),
        Of(
            66,
            (ref w, m) =>
                w.Write(m.Id)
                    .Write(m.Key.Span)
                    .Write((int)m.Condition)
                    .Write(m.Expected)
                    .Write(m.Remove)
                    .Write(m.KeepsExpiration)
                    .Write(m.Remaining)
                    .Value(m.Value)
                    .Write(m.SlotMapHash)
                    .Write(m.Deadline)
                    .Write(m.LockId.Span)
                    .Write(m.IsExpendable),
            (ref r) =>
            {
                var id = r.ReadVersion();
                return new CompareAndSetRequest(
                    r.ReadKey(),
                    r.ReadEnum(ChangeCondition.Version),
                    r.ReadVersion(),
                    r.ReadBoolean(),
                    r.ReadBoolean(),
                    r.ReadRemaining(),
                    r.ReadValue(),
                    r.ReadUInt64()
                )
                {
                    Id = id,
                    Deadline = r.HasOptional(MessagePackType.Integer) ? r.ReadUInt64() : 0,
                    LockId = r.HasOptional(MessagePackType.Binary) ? r.ReadKey() : default,
                    IsExpendable = r.HasOptional(MessagePackType.Boolean) && r.ReadBoolean(),
                };
            },
            reply: 65
        ),
        Of(
            68,
            (ref w, m) => w.Write(m.Entry).Write(m.MadeFrom).Write(m.SlotMapHash).Write(m.IsTemporary),
            (ref r) => new ChangeCopyRequest(r.ReadEntry(), r.ReadVersion(), r.ReadUInt64(), r.ReadBoolean()),
            reply: 21
        ),
        // Published messages
        Of(
            80,
            (ref w, m) => w.Write(m.Sender).Write(m.Number).Write(m.ChannelName.Span).Value(m.Message),
            (ref r) => new PublishRequest(r.ReadIdentity(), r.ReadInt64(), r.ReadKey(), r.ReadValue()),
            reply: 23
        ),
        Of(
            82,
            (ref w, m) =>
                w.Write(m.Sender)
                    .Write(m.Number)
                    .List(m.Keys, (ref w, key) => w.Write(key.Span))
                    .List(m.Prefixes, (ref w, key) => w.Write(key.Span)),
            (ref r) =>
                new KeysChangedRequest(r.ReadIdentity(), r.ReadInt64(), r.ReadList(ElementCodec.ReadKey), r.ReadList(ElementCodec.ReadKey)),
            reply: 23
        ),
        Of(84, (ref w, m) => w.Write(m.Sender).Write(m.Watches), (ref r) => new LastNumbersRequest(r.ReadIdentity(), r.ReadBoolean())),
        Of(
            85,
            (ref w, m) => w.Write(m.Sender).Write(m.Published).Write(m.Changed),
            (ref r) => new LastNumbersReply(r.ReadIdentity(), r.ReadInt64(), r.ReadInt64())
        ),
        // Restarts and status
        Of(96, StartStateRequest.Instance),
        Of(
            97,
            (ref w, m) =>
                w.Write((int)m.Phase)
                    .Write(m.SavedName.ToString())
                    .Write(m.AgeMilliseconds)
                    .List(m.SavedMembers, (ref w, name) => w.Write(name.ToString())),
            (ref r) =>
                new StartStateReply(
                    r.ReadEnum(StartPhase.Empty),
                    r.ReadNodeName(),
                    r.ReadInt64(),
                    r.ReadList(ElementCodec.ReadNodeName, TransportLimits.MemberRecords)
                )
        ),
        Of(98, (ref w, m) => w.Write(m.Number), (ref r) => new SaveRequest(r.ReadUInt64())),
        Of(99, (ref w, m) => w.Write(m.IsDone).Reason(m.Problem), (ref r) => new SaveReply(r.ReadBoolean(), r.ReadReason())),
        Of(104, (ref w, m) => w.OrNil(m.EventsAfter), (ref r) => new StatusRequest(r.ReadInt64OrNil())),
        Of(105, (ref w, m) => w.Value(m.Json), (ref r) => new StatusReply(r.ReadValue().ToArray())),
    ];

    /// <summary>A request is answered by the next higher kind, unless <paramref name="reply"/> names another.</summary>
    private static MessageFormat Of<T>(uint kind, WriteElement<T> write, ReadElement<T> read, uint? reply = null)
        where T : class =>
        new((MessageKind)kind, (MessageKind)(reply ?? kind + 1), typeof(T), (ref writer, message) => write(ref writer, (T)message), read);

    private static MessageFormat Of<T>(uint kind, T withoutFields)
        where T : class => Of(kind, (ref _, _) => { }, (ref _) => withoutFields);

    /// <summary>The last two fields are optional, and omitted if they are not set.</summary>
    private static void WriteRead(ref BodyWriter writer, ReadRequest read)
    {
        writer.Write(read.Key.Span).Write(read.SlotMapHash).Write(read.Renew).Write(read.WithValue).Write(read.AsHolder);
        if (read.Trace is { } trace)
        {
            writer.Write(read.Holder).Write(trace);
        }
        else if (read.Holder != 0)
        {
            writer.Write(read.Holder);
        }
    }

    /// <summary>The last field is optional, and omitted if its list is empty.</summary>
    private static void WriteInventory(ref BodyWriter writer, SlotInventoryReply reply)
    {
        writer
            .Write(reply.SlotMapHash)
            .Write(reply.Held)
            .List(reply.Missing, static (ref w, absence) => w.Array(2).Write(absence.Identity).Write(absence.Milliseconds))
            .Write(reply.IsWhole)
            .Write((long)reply.TombstoneLifetime.TotalMilliseconds);
        if (reply.Silent.Count > 0)
        {
            writer.List(reply.Silent, static (ref w, owner) =>
                w.Array(5).Write(owner.Identity).Write(owner.Address).Write(owner.Slots).Write(owner.Since).Write(owner.Milliseconds)
            );
        }
    }

    private static SilentOwner ReadSilentOwner(ref BodyReader reader) =>
        reader.ReadArray(
            static (ref r) => new SilentOwner(r.ReadIdentity(), r.ReadAddress(), r.ReadSlots(), r.ReadUInt64(), r.ReadInt32())
        );

    private static DigestRequest ReadDigest(ref BodyReader reader)
    {
        var slots = reader.ReadSlots();
        var digests = MemoryMarshal.Cast<byte, long>(reader.ReadExactly(slots.Count * sizeof(long), "Digests")).ToArray();
        return new DigestRequest(slots, Array.ConvertAll(digests, LittleEndian), reader.ReadUInt64());
    }

    private static long LittleEndian(long number) => BitConverter.IsLittleEndian ? number : BinaryPrimitives.ReverseEndianness(number);
}
