namespace DistCache.Entries;

/// <summary>
/// The <see cref="Recency"/> of an entry that moves to another node. The age is a time, because each shard has ticks of its own.
/// </summary>
/// <param name="IdleMilliseconds">How long ago the entry was last used or written; at most 49 days.</param>
/// <param name="Frequency">See <see cref="Recency"/>.</param>
/// <param name="Segment">See <see cref="Recency"/>.</param>
internal readonly record struct EntryAge(uint IdleMilliseconds, byte Frequency, byte Segment)
{
    public const byte HighestFrequency = 15;

    /// <summary>An age without counted uses.</summary>
    public static EntryAge Of(long idleMilliseconds) => new((uint)Math.Clamp(idleMilliseconds, 0, uint.MaxValue), 0, 0);
}
