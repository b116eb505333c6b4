using System.Buffers.Binary;

namespace DistCache.Redis.Values;

/// <summary>Members in the order of their scores. Members with the same score are ordered by their bytes.</summary>
internal sealed class SortedSetValue : CollectionValue
{
    public const byte TypeMark = (byte)'z';

    public SortedSetValue()
        : this(default) { }

    public SortedSetValue(ReadOnlyMemory<byte> stored)
        : base(TypeMark, stored)
    {
        // Release 0.2 stores the members in any order.
        if (Indexes.Skip(1).Any(index => !IsBefore(index - 1, ScoreAt(index), PeekMember(index))))
        {
            Apply(new Edit(0, Count, [.. Sort(Indexes.Select(ElementAt))]));
            WasUnordered = true;
        }
    }

    public override string TypeName => "zset";

    /// <summary>The members had to be sorted, so the bytes are not those that were read.</summary>
    public bool WasUnordered { get; }

    public double ScoreAt(int index) => BinaryPrimitives.ReadDoubleBigEndian(PeekRest(index)[1..]);

    public Element ElementAt(int index)
    {
        Memory.Take(CommandMemory.ItemBytes);
        return new(MemberAt(index), Score: ScoreAt(index));
    }

    /// <summary>Adds these distinct members, or gives them their new scores.</summary>
    public void Set(params IReadOnlyCollection<Element> elements)
    {
        var removals =
            from index in IndexesOf([.. elements.Select(static element => element.Member)])
            where index >= 0
            select new Edit(index, 1);
        var insertions =
            from element in Sort(elements)
            select new Edit(CountWhile(index => IsBefore(index, element.Score, element.Member.Span)), 0, element);
        Apply(removals.Concat(insertions));
    }

    /// <summary>A binary search for the first index at which the condition is false.</summary>
    public int CountWhile(Func<int, bool> condition)
    {
        var (low, high) = (0, Count);
        while (low < high)
        {
            var middle = (low + high) / 2;
            (low, high) = condition(middle) ? (middle + 1, high) : (low, middle);
        }

        return low;
    }

    private static IEnumerable<Element> Sort(IEnumerable<Element> elements) =>
        elements.OrderBy(static element => element.Score).ThenBy(static element => element.Member, BytesComparer.Instance);

    private bool IsBefore(int index, double score, ReadOnlySpan<byte> member) =>
        ScoreAt(index) is var own && own == score ? PeekMember(index).SequenceCompareTo(member) < 0 : own < score;
}
