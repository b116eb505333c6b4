using DistCache.Entries;

namespace DistCache.Storage;

[Flags]
internal enum ClearKinds
{
    Prefixes = 1,
    Tags = 2,
    All = Prefixes | Tags,
}

/// <summary>A clear with its sequence number. Each clear that a node learns of gets that node's next number.</summary>
internal readonly record struct NumberedClear(long Number, PrefixClear Clear)
{
    /// <summary>Merges two sequences that are ordered by number.</summary>
    public static IEnumerable<NumberedClear> Merge(IEnumerable<NumberedClear> first, IEnumerable<NumberedClear> second)
    {
        using var others = second.GetEnumerator();
        var hasOther = others.MoveNext();
        foreach (var clear in first)
        {
            for (; hasOther && others.Current.Number < clear.Number; hasOther = others.MoveNext())
            {
                yield return others.Current;
            }

            yield return clear;
        }

        for (; hasOther; hasOther = others.MoveNext())
        {
            yield return others.Current;
        }
    }
}

/// <summary>The clears for one message.</summary>
/// <param name="Clears">The clears, in the order of their numbers.</param>
/// <param name="Last">The number after which the next page begins.</param>
/// <param name="IsLast">No further clear is known yet.</param>
internal readonly record struct ClearPage(IReadOnlyList<PrefixClear> Clears, long Last, bool IsLast)
{
    /// <summary>A page of this size fits into a message of the data channel, even with one more prefix of maximum length.</summary>
    private const int PageBytes = 48 << 10;

    /// <summary>The maximum size of a clear in a message, without its prefix.</summary>
    private const int ClearBytes = 24;

    /// <summary>Returns at least one page. Only the last page can be empty, and it ends at <paramref name="lastNumber"/>.</summary>
    public static IEnumerable<ClearPage> Split(IEnumerable<NumberedClear> clears, long lastNumber)
    {
        List<PrefixClear> page = [];
        var bytes = 0;
        foreach (var (number, clear) in clears)
        {
            if (bytes >= PageBytes)
            {
                yield return new ClearPage(page, number - 1, IsLast: false);
                (page, bytes) = ([], 0);
            }

            page.Add(clear);
            bytes += clear.Prefix.Length + ClearBytes;
        }

        yield return new ClearPage(page, lastNumber, IsLast: true);
    }
}
