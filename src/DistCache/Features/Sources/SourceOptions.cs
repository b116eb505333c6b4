namespace DistCache;

/// <summary>How a <see cref="SourcedCache{TKey, TValue}"/> works with its database.</summary>
public sealed class SourceOptions
{
    /// <summary>When a value is written to the database; <see cref="SourceWrite.Through"/> unless set.</summary>
    public SourceWrite Write { get; set; }

    /// <summary>
    /// How long a value stays in the cache, at least a millisecond; 5 minutes unless set. After that it is loaded again. This bounds how
    /// long the cache can miss what others write to the database.
    /// </summary>
    public TimeSpan Expiration { get; set; } = TimeSpan.FromMinutes(5);

    /// <summary>
    /// How long one call of <c>save</c> or <c>delete</c> may take, from 100 ms to 30 minutes; 30 seconds unless set. Then its token is
    /// cancelled, and another node may write the same key.
    /// </summary>
    public TimeSpan SaveTimeout { get; set; } = TimeSpan.FromSeconds(30);

    /// <summary>
    /// With <see cref="SourceWrite.Behind"/>: how many keys may wait for the database on one node, from 0; 10,000 unless set. Beyond that a
    /// caller waits until its own value is saved.
    /// </summary>
    public int MaximumPending { get; set; } = 10_000;

    /// <summary>
    /// With <see cref="SourceWrite.Behind"/>: called after each failed attempt to save a value. Return true to give the value up: the cache
    /// forgets it, and the next read gets what the database has. Unless set, a value is tried again until it is saved.
    /// </summary>
    public Func<SourceFailure, bool>? GiveUp { get; set; }

    /// <summary>
    /// The members of a value that need not survive serialization, each as <c>Member</c> or <c>Type.Member</c>; empty unless filled. A
    /// value that loses any other member is not cached, and <see cref="SourceWrite.Behind"/> refuses it. Reads may lack the members named
    /// here, and so does the value that <c>save</c> gets with <see cref="SourceWrite.Behind"/>.
    /// </summary>
    public ISet<string> MayBeLost { get; } = new HashSet<string>(StringComparer.Ordinal);
}

/// <summary>A failed attempt to save a value.</summary>
/// <param name="Source">The name of the source.</param>
/// <param name="Key">The key as text.</param>
/// <param name="Attempts">How often this value was tried in a row on this node, this time included.</param>
/// <param name="Exception">What <c>save</c> or <c>delete</c> threw.</param>
public sealed record SourceFailure(string Source, string Key, int Attempts, Exception Exception);
