namespace DistCache.Entries;

/// <summary>What the eviction policy knows about an entry. It is saved, so that a node evicts the same entries after a restart.</summary>
/// <param name="Age">How long ago the entry was last used, in the ticks of its shard.</param>
/// <param name="Frequency">How often it was used recently, 0 to 15. Always 0 with LRU.</param>
/// <param name="Segment">The number of its recency list, 0 to 2. Always 0 with LRU.</param>
internal readonly record struct Recency(uint Age, byte Frequency, byte Segment);
