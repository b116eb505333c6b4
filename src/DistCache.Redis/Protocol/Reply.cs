using System.Text;

namespace DistCache.Redis.Protocol;

internal enum ReplyKind : byte
{
    Null,
    NullArray,
    Text,
    Error,
    Number,
    Double,
    Bulk,
    Array,
    Set,

    /// <summary>Alternating keys and values.</summary>
    Map,

    /// <summary>An out-of-band message, as in pub/sub.</summary>
    Push,

    /// <summary>Several replies to one command.</summary>
    Sequence,
}

/// <summary>The result of a command. <see cref="RespWriter"/> encodes it in the client's protocol version.</summary>
internal readonly record struct Reply(
    ReplyKind Kind,
    long Number = 0,
    double Double = 0,
    ReadOnlyMemory<byte> Bytes = default,
    Reply[]? Items = null
)
{
    /// <summary>This structure and the header of its array.</summary>
    private const int OverheadBytes = 72;

    public static readonly Reply Ok = Text("OK");
    public static readonly Reply Null = new(ReplyKind.Null);
    public static readonly Reply NullArray = new(ReplyKind.NullArray);
    public static readonly Reply Zero = new(ReplyKind.Number);
    public static readonly Reply One = new(ReplyKind.Number, 1);
    public static readonly Reply Empty = new(ReplyKind.Array, Items: []);

    /// <summary>The memory that the finished reply holds.</summary>
    public long SizeBytes => OverheadBytes + Bytes.Length + (Items?.Sum(static item => item.SizeBytes) ?? 0);

    public static Reply Text(string text) => new(ReplyKind.Text, Bytes: Encoding.UTF8.GetBytes(text));

    /// <summary>An error reply. Line breaks become spaces, because the text may contain a client's input and must stay one line.</summary>
    public static Reply Error(string text) =>
        new(ReplyKind.Error, Bytes: Encoding.Latin1.GetBytes(text.Replace('\r', ' ').Replace('\n', ' ')));

    public static Reply Of(long number) => new(ReplyKind.Number, number);

    public static Reply Of(bool isTrue) => isTrue ? One : Zero;

    public static Reply Of(double number) => new(ReplyKind.Double, Double: number);

    public static Reply Of(string text) => new(ReplyKind.Bulk, Bytes: Encoding.UTF8.GetBytes(text));

    public static Reply Of(ReadOnlyMemory<byte> bytes) => new(ReplyKind.Bulk, Bytes: bytes);

    /// <summary>A bulk string, or the null reply if there is no value.</summary>
    public static Reply Of(ReadOnlyMemory<byte>? bytes) => bytes is { } value ? Of(value) : Null;

    public static Reply Array(Reply[] items) => new(ReplyKind.Array, Items: items);

    public static Reply Array(IEnumerable<ReadOnlyMemory<byte>> items) => Array([.. items.Select(static item => Of(item))]);

    public static Reply Set(IEnumerable<ReadOnlyMemory<byte>> items) =>
        new(ReplyKind.Set, Items: [.. items.Select(static item => Of(item))]);

    public static Reply Map(Reply[] keysAndValues) => new(ReplyKind.Map, Items: keysAndValues);

    public static Reply Sequence(Reply[] replies) => new(ReplyKind.Sequence, Items: replies);

    public static Reply Push(params Reply[] items) => new(ReplyKind.Push, Items: items);
}
