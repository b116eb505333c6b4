namespace DistCache;

/// <summary>Which entry is evicted when the memory budget is used up.</summary>
public enum Eviction
{
    /// <summary>The least recently used one.</summary>
    Lru,

    /// <summary>The least frequently used one, by W-TinyLFU (Einziger, Friedman and Manes, 2017): resists scans and loops.</summary>
    Lfu,

    /// <summary>None: a node that is full refuses new entries. Writes then throw, instead of removing what the application still needs.</summary>
    None,
}
