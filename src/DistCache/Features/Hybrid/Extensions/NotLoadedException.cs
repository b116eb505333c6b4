namespace DistCache.Hybrid;

/// <summary>
/// Ends a factory of an extension method without an object. A cache would store any value that the factory returned. It is a
/// cancellation, because FusionCache answers any other exception by reviving an expired object.
/// </summary>
internal sealed class NotLoadedException : OperationCanceledException
{
    private NotLoadedException(string message, bool isMissing)
        : base(message) => IsMissing = isMissing;

    /// <summary>The object does not exist. Otherwise no factory of the application was asked for it.</summary>
    public bool IsMissing { get; }

    public static NotLoadedException Missing() =>
        new("The factory of GetOrCreateManyAsync has omitted this key. Call again to run your own factory.", isMissing: true);

    public static NotLoadedException Skipped() =>
        new("TryGetAsync or GetOrCreateManyAsync has not loaded this key. Call again to run your own factory.", isMissing: false);
}
