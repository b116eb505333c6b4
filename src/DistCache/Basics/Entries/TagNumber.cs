namespace DistCache.Entries;

/// <summary>The number by which entries and messages name a tag. It is the tag's hash, with one bit that marks wildcard tags.</summary>
internal static class TagNumber
{
    private const ulong WildcardBit = 1UL << 63;

    /// <summary>The number of an ordinary tag.</summary>
    public static ulong Of(ulong hash) => hash & ~WildcardBit;

    /// <summary>The number of a wildcard tag, which every object of a cache has.</summary>
    public static ulong OfWildcard(ulong hash) => hash | WildcardBit;

    public static bool IsWildcard(ulong tag) => (tag & WildcardBit) != 0;
}
