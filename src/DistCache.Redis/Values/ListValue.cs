namespace DistCache.Redis.Values;

/// <summary>Items in order.</summary>
internal sealed class ListValue(ReadOnlyMemory<byte> stored) : CollectionValue(TypeMark, stored)
{
    public const byte TypeMark = (byte)'l';

    public ListValue()
        : this(default) { }

    public override string TypeName => "list";

    /// <summary>Pushes the items one after another, so that at the left end they stand in reverse order.</summary>
    public void Push(bool isLeft, params IEnumerable<ReadOnlyMemory<byte>> items) =>
        Apply(new Edit(isLeft ? 0 : Count, 0, [.. (isLeft ? items.Reverse() : items).Select(static item => new Element(item))]));

    /// <summary>Removes and returns up to <paramref name="count"/> items, the outermost first.</summary>
    public ReadOnlyMemory<byte>[] Pop(bool isLeft, int count)
    {
        ReadOnlyMemory<byte>[] popped = [.. IndexesFrom(isLeft).Take(count).Select(MemberAt)];
        Apply(new Edit(isLeft ? 0 : Count - popped.Length, popped.Length));
        return popped;
    }

    /// <summary>The indexes of the equal items among the <paramref name="searched"/> items nearest to one end.</summary>
    public IEnumerable<int> Find(ReadOnlyMemory<byte> item, bool isLeft, int searched = int.MaxValue)
    {
        foreach (var index in IndexesFrom(isLeft).Take(searched).Where(index => PeekMember(index).SequenceEqual(item.Span)))
        {
            Memory.Take(CommandMemory.ItemBytes);
            yield return index;
        }
    }

    private IEnumerable<int> IndexesFrom(bool isLeft) => isLeft ? Indexes : Indexes.Select(index => Count - 1 - index);
}
