using System.Buffers;
using DistCache.Redis.Protocol;
using MessagePack;

namespace DistCache.Redis.Values;

/// <summary>
/// The Redis value that an entry holds. A string is stored as it is, so that <c>IDistributedCache</c> and Redis clients share it. A
/// collection begins with a mark:
/// <code>
/// 00 D1 57 CA C4 E5 │ type (1) │ MessagePack: an array of the members, each with its value or score behind it
/// </code>
/// A string that happens to begin with the mark is escaped: it is prefixed with the mark and the type of an escaped string.
/// </summary>
internal abstract class RedisValue
{
    private const byte EscapedString = (byte)'e';

    private static ReadOnlySpan<byte> Mark => [0x00, 0xD1, 0x57, 0xCA, 0xC4, 0xE5];

    /// <summary>The answer of <c>TYPE</c>.</summary>
    public abstract string TypeName { get; }

    /// <summary>Whether the value is an empty collection. Redis has no empty collections, so the entry is then removed.</summary>
    public abstract bool IsEmpty { get; }

    protected abstract byte Type { get; }

    public static RedisValue Read(ReadOnlyMemory<byte> stored)
    {
        if (!IsMarked(stored.Span))
        {
            return new StringValue(stored);
        }

        var body = stored[(Mark.Length + 1)..];
        return stored.Span[Mark.Length] switch
        {
            EscapedString => new StringValue(body),
            HashValue.TypeMark => HashValue.ReadBody(body),
            ListValue.TypeMark => ListValue.ReadBody(body),
            SetValue.TypeMark => SetValue.ReadBody(body),
            SortedSetValue.TypeMark => SortedSetValue.ReadBody(body),
            _ => throw new RedisException("ERR a later release has stored this value: finish the upgrade"),
        };
    }

    /// <summary>The bytes of the entry.</summary>
    public ReadOnlyMemory<byte> ToBytes()
    {
        if (this is StringValue text && !IsMarked(text.Bytes.Span))
        {
            return text.Bytes;
        }

        var output = new ArrayBufferWriter<byte>();
        output.Write(Mark);
        output.Write([Type]);
        if (this is StringValue escaped)
        {
            output.Write(escaped.Bytes.Span);
        }
        else
        {
            var writer = new MessagePackWriter(output);
            WriteBody(ref writer);
            writer.Flush();
        }

        return output.WrittenMemory;
    }

    protected abstract void WriteBody(ref MessagePackWriter writer);

    protected static ReadOnlyMemory<byte> ReadBytes(ref MessagePackReader reader) =>
        reader.ReadBytes() is { } bytes
            ? bytes.IsSingleSegment
                ? bytes.First
                : bytes.ToArray()
            : default;

    private static bool IsMarked(ReadOnlySpan<byte> stored) => stored.Length > Mark.Length && stored.StartsWith(Mark);
}

/// <summary>A string, which may be any bytes.</summary>
internal sealed class StringValue(ReadOnlyMemory<byte> bytes) : RedisValue
{
    public ReadOnlyMemory<byte> Bytes { get; } = bytes;

    public override string TypeName => "string";

    public override bool IsEmpty => false;

    protected override byte Type => (byte)'e';

    protected override void WriteBody(ref MessagePackWriter writer) => throw new NotSupportedException();
}

/// <summary>Fields with values, in the order in which they were added.</summary>
internal sealed class HashValue : RedisValue
{
    public const byte TypeMark = (byte)'h';

    public OrderedDictionary<ReadOnlyMemory<byte>, ReadOnlyMemory<byte>> Fields { get; } = new(BytesComparer.Instance);

    public override string TypeName => "hash";

    public override bool IsEmpty => Fields.Count == 0;

    protected override byte Type => TypeMark;

    public static HashValue ReadBody(ReadOnlyMemory<byte> body)
    {
        var hash = new HashValue();
        var reader = new MessagePackReader(body);
        for (var left = reader.ReadArrayHeader(); left > 0; left -= 2)
        {
            hash.Fields.Add(ReadBytes(ref reader), ReadBytes(ref reader));
        }

        return hash;
    }

    protected override void WriteBody(ref MessagePackWriter writer)
    {
        writer.WriteArrayHeader(2 * Fields.Count);
        foreach (var (field, value) in Fields)
        {
            writer.Write(field.Span);
            writer.Write(value.Span);
        }
    }
}

/// <summary>Items in order.</summary>
internal sealed class ListValue : RedisValue
{
    public const byte TypeMark = (byte)'l';

    public List<ReadOnlyMemory<byte>> Items { get; } = [];

    public override string TypeName => "list";

    public override bool IsEmpty => Items.Count == 0;

    protected override byte Type => TypeMark;

    public static ListValue ReadBody(ReadOnlyMemory<byte> body)
    {
        var list = new ListValue();
        var reader = new MessagePackReader(body);
        for (var left = reader.ReadArrayHeader(); left > 0; left--)
        {
            list.Items.Add(ReadBytes(ref reader));
        }

        return list;
    }

    protected override void WriteBody(ref MessagePackWriter writer)
    {
        writer.WriteArrayHeader(Items.Count);
        foreach (var item in Items)
        {
            writer.Write(item.Span);
        }
    }
}

/// <summary>An unordered set of distinct members.</summary>
internal sealed class SetValue : RedisValue
{
    public const byte TypeMark = (byte)'s';

    public HashSet<ReadOnlyMemory<byte>> Members { get; } = new(BytesComparer.Instance);

    public override string TypeName => "set";

    public override bool IsEmpty => Members.Count == 0;

    protected override byte Type => TypeMark;

    public static SetValue ReadBody(ReadOnlyMemory<byte> body)
    {
        var set = new SetValue();
        var reader = new MessagePackReader(body);
        for (var left = reader.ReadArrayHeader(); left > 0; left--)
        {
            set.Members.Add(ReadBytes(ref reader));
        }

        return set;
    }

    protected override void WriteBody(ref MessagePackWriter writer)
    {
        writer.WriteArrayHeader(Members.Count);
        foreach (var member in Members)
        {
            writer.Write(member.Span);
        }
    }
}

/// <summary>Members with scores.</summary>
internal sealed class SortedSetValue : RedisValue
{
    public const byte TypeMark = (byte)'z';

    public Dictionary<ReadOnlyMemory<byte>, double> Scores { get; } = new(BytesComparer.Instance);

    public override string TypeName => "zset";

    public override bool IsEmpty => Scores.Count == 0;

    protected override byte Type => TypeMark;

    /// <summary>The members sorted by score. Members with the same score are sorted by their bytes.</summary>
    public List<KeyValuePair<ReadOnlyMemory<byte>, double>> InOrder()
    {
        var all = Scores.ToList();
        all.Sort(
            static (left, right) =>
                left.Value.CompareTo(right.Value) is var order and not 0 ? order : BytesComparer.Instance.Compare(left.Key, right.Key)
        );
        return all;
    }

    public static SortedSetValue ReadBody(ReadOnlyMemory<byte> body)
    {
        var set = new SortedSetValue();
        var reader = new MessagePackReader(body);
        for (var left = reader.ReadArrayHeader(); left > 0; left -= 2)
        {
            set.Scores.Add(ReadBytes(ref reader), reader.ReadDouble());
        }

        return set;
    }

    protected override void WriteBody(ref MessagePackWriter writer)
    {
        writer.WriteArrayHeader(2 * Scores.Count);
        foreach (var (member, score) in Scores)
        {
            writer.Write(member.Span);
            writer.Write(score);
        }
    }
}
