namespace DistCache;

/// <summary>
/// Options for the near cache. A near copy is this node's local copy of an entry that other nodes own. A write invalidates the near copies
/// of its key before it is acknowledged.
/// </summary>
public sealed class NearOptions
{
    /// <summary>
    /// Whether this node keeps near copies; the default is <see langword="true"/>. It keeps none while a node of release 0.1 is a member,
    /// or with <see cref="ReadFrom.Majority"/>.
    /// </summary>
    public bool Enabled { get; set; } = true;

    /// <summary>
    /// The part of <see cref="MemoryOptions.SizeLimit"/> for near copies, in bytes, from 2 MiB to half of that budget. The default is an
    /// eighth of the budget; if that is less than 2 MiB, no near copies are kept. With a larger value this node answers more reads from its
    /// own memory, and has less room for the entries that it owns.
    /// </summary>
    public long? SizeLimit { get; set; }

    /// <summary>
    /// The longest time for which a near copy is used before its owner is asked again, above 0; the default is 5 minutes. A shorter time
    /// does not make reads more current, since a write invalidates the near copies of its key at once.
    /// </summary>
    public TimeSpan Expiration { get; set; } = TimeSpan.FromMinutes(5);
}
