namespace DistCache.Storage;

/// <summary>How much room an entry may take that cannot be evicted. New writes leave a reserve for those that were acknowledged.</summary>
internal enum Admission
{
    /// <summary>Its caller learns of a refusal.</summary>
    New,

    /// <summary>Another node has accepted it.</summary>
    Copy,

    /// <summary>This node had it before its restart.</summary>
    Restored,
}
