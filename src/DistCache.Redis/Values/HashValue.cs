namespace DistCache.Redis.Values;

/// <summary>Fields with values, in the order in which they were added.</summary>
internal sealed class HashValue(ReadOnlyMemory<byte> stored) : CollectionValue(TypeMark, stored)
{
    public const byte TypeMark = (byte)'h';

    public HashValue()
        : this(default) { }

    public override string TypeName => "hash";

    public ReadOnlyMemory<byte> ValueAt(int index) => CopyOut(ReadBytes(PeekRest(index), out _));

    public ReadOnlyMemory<byte>? Find(ReadOnlyMemory<byte> field) =>
        IndexOf(field) is >= 0 and var index ? ValueAt(index) : default(ReadOnlyMemory<byte>?);

    /// <summary>Returns how many of the fields are new. A field that is named twice gets its last value.</summary>
    public int Set(params IEnumerable<Element> fields)
    {
        var last = new OrderedDictionary<ReadOnlyMemory<byte>, Element>(BytesComparer.Instance);
        foreach (var field in fields)
        {
            last[field.Member] = field;
        }

        var before = Count;
        Apply(IndexesOf([.. last.Keys]).Zip(last.Values, (index, field) => index < 0 ? new Edit(before, 0, field) : new(index, 1, field)));
        return Count - before;
    }
}
