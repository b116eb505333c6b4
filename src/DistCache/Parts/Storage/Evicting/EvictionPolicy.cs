using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>
/// Chooses which value of a size class is evicted first, within one shard. This base class implements exact LRU. The shard's lock guards
/// the policy.
/// </summary>
internal class EvictionPolicy(RecencyLists lists)
{
    protected RecencyLists Lists => lists;

    /// <summary>The pages of the policy's own tables.</summary>
    public virtual int PageCount => 0;

    /// <summary>Adds a new entry to a recency list.</summary>
    public virtual void Added(uint handle, int sizeClass, ulong keyHash) => lists.AddNewest(handle, sizeClass, Segment.Window);

    /// <summary>Records that the entry was read or overwritten.</summary>
    public virtual void Used(uint handle, int sizeClass) => lists.MoveToNewest(handle, sizeClass, Segment.Window);

    /// <summary>Records a use of a protected entry, which is in none of the policy's lists.</summary>
    public virtual void Count(uint handle) { }

    /// <summary>How often the entry was used recently; 0 if the policy does not count uses.</summary>
    public virtual byte FrequencyOf(uint handle) => 0;

    /// <summary>Restores what this policy knew about a value in an earlier run, apart from its age.</summary>
    public virtual void Restore(uint handle, ulong keyHash, Recency recency) { }

    /// <summary>Keeps the policy's lists in proportion when a value leaves the class without <see cref="ChooseVictim"/>.</summary>
    public virtual void Shrink(int sizeClass) { }

    /// <summary>The value to evict; 0 if the class has none.</summary>
    public virtual uint ChooseVictim(int sizeClass) => Eldest(sizeClass);

    /// <summary>The value that the class would lose first if it gave up a page; 0 if it has none.</summary>
    public virtual uint Eldest(int sizeClass) => lists.Oldest(sizeClass, Segment.Window);

    /// <summary>The value that new entries of the class would evict next; 0 if it has none.</summary>
    public virtual uint Pushed(int sizeClass) => Eldest(sizeClass);

    /// <summary>
    /// Whether the entry <paramref name="giver"/> should be evicted instead of the entry <paramref name="taker"/>. Between size classes,
    /// the evictor asks this only if the giver is older.
    /// </summary>
    public virtual bool IsWorthLess(uint giver, uint taker) => true;

    /// <summary>
    /// The idle time, counted in uses of the shard, after which an entry of another size class is worth less than new entries of this
    /// class, however often that entry was used before. Only a policy that counts uses needs such a limit.
    /// </summary>
    public virtual long StaleAfter(int sizeClass) => long.MaxValue;

    /// <summary>
    /// Adapts the policy's tables to the number of entries; 0 frees them. False if this needs a page and the pool has none.
    /// </summary>
    public virtual bool TryResize(int entries) => true;
}
