using System.Text;
using DistCache.Entries;

namespace DistCache.Engine;

/// <summary>What an entry is, judged by the prefix of its key.</summary>
internal enum KeyKind
{
    /// <summary>A key without a prefix of the library. <c>IDistributedCache</c>, <c>IDistCache</c> and Redis clients share these.</summary>
    Plain,
    HybridCache,
    Source,
    OutputCache,
    Lock,

    /// <summary>An entry that only the library uses. The dashboard never shows it.</summary>
    Internal,
}

/// <summary>
/// An entry's key, split into what the library has added and what the application has passed. The prefixes are part of the stored format,
/// so they are the same in all releases:
/// <code>
/// hybrid:NAME   hybrid/SCOPE:NAME   source/SCOPE:NAME   01 output:NAME   FF NAME (a lock)
/// </code>
/// </summary>
internal readonly ref struct KeyName
{
    private readonly ReadOnlySpan<byte> _key;

    public KeyName(ReadOnlySpan<byte> key)
    {
        _key = Name = key;
        if (EntryKey.IsPinned(key))
        {
            var isInternal = EntryKey.IsRecord(key) || EntryKey.IsRecordLock(key) || key.StartsWith(EntryKey.NoticeMark);
            Kind = isInternal ? KeyKind.Internal : KeyKind.Lock;
            Name = key[1..];
        }
        else if (key.StartsWith(HybridPrefix))
        {
            Kind = KeyKind.HybridCache;
            Name = key[HybridPrefix.Length..];
        }
        else if ((key.StartsWith("hybrid/"u8) || key.StartsWith("source/"u8)) && key.IndexOf((byte)':') is > 0 and var end)
        {
            Kind = key.StartsWith("source/"u8) ? KeyKind.Source : KeyKind.HybridCache;
            Scope = key[(key.IndexOf((byte)'/') + 1)..end];
            Name = key[(end + 1)..];
        }
        else if (key.StartsWith(PagePrefix))
        {
            // The byte 01 begins the number of a further part of a long response.
            Name = key[PagePrefix.Length..];
            Kind = Name.Contains((byte)1) ? KeyKind.Internal : KeyKind.OutputCache;
        }
        else if (key.StartsWith(RenderClaimPrefix) || EntryKey.IsRateLimit(key))
        {
            Kind = KeyKind.Internal;
        }
    }

    /// <summary>The prefix of the HybridCache that has no service key.</summary>
    public static ReadOnlySpan<byte> HybridPrefix => "hybrid:"u8;

    public KeyKind Kind { get; }

    /// <summary>The name of the source, or the service key of the HybridCache; empty if there is none.</summary>
    public ReadOnlySpan<byte> Scope { get; }

    /// <summary>The key as the application knows it.</summary>
    public ReadOnlySpan<byte> Name { get; }

    private static ReadOnlySpan<byte> PagePrefix => "\u0001output:"u8;

    private static ReadOnlySpan<byte> RenderClaimPrefix => "\u0001render:"u8;

    /// <summary>Whether the name, the whole key, <c>SCOPE:NAME</c> or the path of a page begins with the prefix.</summary>
    public bool Matches(ReadOnlySpan<byte> prefix) =>
        Kind != KeyKind.Internal
        && (
            Name.StartsWith(prefix)
            || _key.StartsWith(prefix)
            || (!Scope.IsEmpty && _key[^(Scope.Length + 1 + Name.Length)..].StartsWith(prefix))
            || (Kind == KeyKind.OutputCache && HasPath(prefix))
        );

    /// <summary>ASP.NET Core puts the method and the host before the path, and by default writes the path in upper case.</summary>
    private bool HasPath(ReadOnlySpan<byte> prefix) =>
        Name.IndexOf((byte)'/') is >= 0 and var start
        && Name.Length - start >= prefix.Length
        && Ascii.EqualsIgnoreCase(Name.Slice(start, prefix.Length), prefix);
}
