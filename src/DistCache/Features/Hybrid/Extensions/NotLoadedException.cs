namespace DistCache.Hybrid;

/// <summary>
/// Ends a factory of an extension method without an object. An exception is the only result that no cache or decorator stores.
/// </summary>
internal sealed class NotLoadedException : KeyNotFoundException
{
    private NotLoadedException(string message, bool isMissing)
        : base(message) => IsMissing = isMissing;

    /// <summary>The object does not exist. Otherwise the batch factory was never asked for it.</summary>
    public bool IsMissing { get; }

    public static NotLoadedException Missing() =>
        new("TryGetAsync or GetOrCreateManyAsync has found no object for this key. Call again to run your own factory.", isMissing: true);

    public static NotLoadedException Skipped() =>
        new("GetOrCreateManyAsync has ended before it loaded this key. Call again to run your own factory.", isMissing: false);
}
