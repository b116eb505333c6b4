using System.Buffers;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>The key prefixes that the application has named in <c>Memory.ProtectedPrefixes</c>. Thread-safe.</summary>
internal interface IProtectedPrefixes
{
    /// <summary>The positions of the prefixes that have not matched a key yet.</summary>
    IEnumerable<int> Unmatched { get; }

    /// <summary>Whether a prefix covers this stored key. The caller may hold a shard's lock.</summary>
    bool Match(ReadOnlySpan<byte> key);
}

/// <summary>
/// Decides which entries are protected from eviction. The decision uses only what every release sends and saves (key, expiration and
/// value), so all owners of an entry decide alike, wherever their copies come from.
/// </summary>
/// <param name="Share">The part of the budget up to which protected entries are not evicted; 0 protects nothing.</param>
/// <param name="Prefixes">Null if the application has named none.</param>
internal readonly record struct ProtectionRules(double Share, IProtectedPrefixes? Prefixes = null)
{
    /// <summary>Leaves a tenth for locks, a tenth for tombstones, and some room for other entries.</summary>
    public const double MaximumShare = 0.75;

    private const int GuidLength = 36;

    /// <summary>ASP.NET Core begins a session with its format's revision, three bytes for the number of items, and 16 for an id.</summary>
    private const int SessionHeadBytes = 20;

    private static readonly SearchValues<byte> HexDigits = SearchValues.Create("0123456789abcdef"u8);

    private static ReadOnlySpan<byte> TicketPrefix => "DistCache.Ticket:"u8;

    /// <summary>The revision, and the highest byte of the number of items.</summary>
    private static ReadOnlySpan<byte> SessionStart => [2, 0];

    /// <summary>
    /// The recency list for a new entry. <see cref="Segment.Window"/> stands for all lists of the eviction policy.
    /// </summary>
    /// <param name="write">The entry.</param>
    /// <param name="replaced">The list of the entry that it replaces; <see cref="Segment.Window"/> if there is none.</param>
    public Segment SegmentOf(in EntryWrite write, Segment replaced = Segment.Window)
    {
        if (write.Move == TierMove.ToDisk)
        {
            return Segment.OnDisk;
        }

        if (write.Info.IsTombstone)
        {
            // A tombstone does not show that its key was a session's. Only an owner that still has the session knows that.
            return replaced is Segment.Protected or Segment.Presumed or Segment.ProtectedTombstones || IsNamed(write.Key)
                ? Segment.ProtectedTombstones
                : Segment.Tombstones;
        }

        if (EntryKey.IsPinned(write.Key))
        {
            return Segment.Pinned;
        }

        return IsNamed(write.Key) ? Segment.Protected
            : Share > 0 && write.Info.Expiration.Window > 0 ? SegmentOfSliding(write.Key, write.Value)
            : Segment.Window;
    }

    public KeyShape ShapeOf(ReadOnlySpan<byte> key)
    {
        if (IsNamed(key))
        {
            return KeyShape.Named;
        }

        if (key.Length < GuidLength || !IsGuid(key[^GuidLength..]))
        {
            return KeyShape.Ordinary;
        }

        return key.Length == GuidLength ? KeyShape.Guid : KeyShape.EndsWithGuid;
    }

    /// <summary>
    /// A session's key ends with a GUID; a keyed cache or a decorator may have put a prefix before it. The GUID's version bits do not
    /// tell sessions from the application's ids, because one random key in 32 has the bits of version 4 or 7. The value's format does.
    /// </summary>
    private static Segment SegmentOfSliding(ReadOnlySpan<byte> key, in ReadOnlySequence<byte> value)
    {
        if (key.Length < GuidLength || key[^13] != '-')
        {
            return Segment.Window;
        }

        var isSession = value.Length >= SessionHeadBytes && new SequenceReader<byte>(value).IsNext(SessionStart);
        return (!isSession && key.Length > GuidLength) || !IsGuid(key[^GuidLength..]) ? Segment.Window
            : isSession ? Segment.Protected
            : Segment.Presumed;
    }

    private static bool IsGuid(ReadOnlySpan<byte> text)
    {
        foreach (var digits in (ReadOnlySpan<int>)[8, 4, 4, 4])
        {
            if (text.IndexOfAnyExcept(HexDigits) != digits || text[digits] != '-')
            {
                return false;
            }

            text = text[(digits + 1)..];
        }

        return !text.ContainsAnyExcept(HexDigits);
    }

    private bool IsNamed(ReadOnlySpan<byte> key) =>
        Share > 0 && (key.StartsWith(TicketPrefix) || (Prefixes is not null && !EntryKey.IsReserved(key) && Prefixes.Match(key)));
}
