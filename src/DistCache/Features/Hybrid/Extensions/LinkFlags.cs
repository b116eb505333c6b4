using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Hybrid;

/// <summary>
/// Marks the options of <see cref="LinkedCalls"/> in unused bits of their flags. Other caches ignore these bits, and they survive a
/// decorator that copies the options or wraps the factory.
/// <code>
/// 24-27    the application's own bits 0 to 3, which disable reads and writes
/// 28       the application has passed no flags
/// 29, 30   the kind of call
/// </code>
/// </summary>
internal static class LinkFlags
{
    public const HybridCacheEntryFlags Probe = (HybridCacheEntryFlags)(1 << 29);
    public const HybridCacheEntryFlags Context = (HybridCacheEntryFlags)(1 << 30);

    private const int Shift = 24;
    private const HybridCacheEntryFlags Reads =
        HybridCacheEntryFlags.DisableLocalCacheRead | HybridCacheEntryFlags.DisableDistributedCacheRead;
    private const HybridCacheEntryFlags UsesDefaults = (HybridCacheEntryFlags)(1 << 28);
    private const HybridCacheEntryFlags Ordinary = (HybridCacheEntryFlags)((1 << Shift) - 1);

    /// <summary>The options with all writes disabled, and with what <see cref="Restore"/> needs to undo that.</summary>
    public static HybridCacheEntryOptions Mark(HybridCacheEntryOptions? options, HybridCacheEntryFlags kind)
    {
        var flags = options?.Flags ?? UsesDefaults;
        flags |= kind | ContextCall.Writes | (HybridCacheEntryFlags)((int)(flags & (Reads | ContextCall.Writes)) << Shift);
        return new()
        {
            Expiration = options?.Expiration,
            LocalCacheExpiration = options?.LocalCacheExpiration,
            Flags = kind == Probe ? flags & ~HybridCacheEntryFlags.DisableUnderlyingData : flags,
        };
    }

    /// <summary><see cref="Probe"/>, <see cref="Context"/>, or none. Both bits, as in <c>~Flag</c>, mark nothing.</summary>
    public static HybridCacheEntryFlags KindOf(HybridCacheEntryFlags flags) =>
        (flags & (Probe | Context)) is (Probe or Context) and var kind ? kind : HybridCacheEntryFlags.None;

    /// <summary>The flags with which DistCache runs a marked call.</summary>
    public static HybridCacheEntryFlags Restore(HybridCacheEntryFlags marked, HybridCacheEntryFlags defaults)
    {
        // The mark hides a decorator's flags for writes. A decorator that disables the reads of a tier is taken to disable the tier.
        var own = (HybridCacheEntryFlags)((int)marked >> Shift);
        var ofDecorator = (HybridCacheEntryFlags)((int)(marked & ~own & Reads) << 1);
        return (marked & Ordinary & ~ContextCall.Writes)
            | ((own | ofDecorator) & ContextCall.Writes)
            | (marked.HasFlag(UsesDefaults) ? defaults : 0)
            | (marked.HasFlag(Probe) ? HybridCacheEntryFlags.DisableUnderlyingData : 0);
    }
}
