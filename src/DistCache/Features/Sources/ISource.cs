namespace DistCache.Sources;

/// <summary>A <see cref="SourcedCache{TKey, TValue}"/> without its types.</summary>
internal interface ISource
{
    /// <summary>The name, which is the same on all nodes.</summary>
    string Name { get; }

    /// <summary>The writes that this node has not finished.</summary>
    SourceWriter Writer { get; }
}
