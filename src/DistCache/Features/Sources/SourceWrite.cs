namespace DistCache;

/// <summary>When a <see cref="SourcedCache{TKey, TValue}"/> writes to its database.</summary>
public enum SourceWrite
{
    /// <summary>
    /// Write-through: the caller waits until the database and then the cache have the value. If the database refuses it, the caller gets
    /// its exception.
    /// </summary>
    Through,

    /// <summary>
    /// Write-around: as <see cref="Through"/>, but the cache only forgets the old value. The next read loads the new one. For values that
    /// are rarely read after a write.
    /// </summary>
    Around,

    /// <summary>
    /// Write-behind: the caller waits until the cluster has the value, and the database gets it a moment later. Several writes of a key in
    /// a short time become one. For many writes, and for a database that may be away for a while.
    /// </summary>
    Behind,
}
