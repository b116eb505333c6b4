namespace DistCache;

/// <summary>How the <c>HybridCache</c> that <c>AddDistCacheHybridCache</c> adds works.</summary>
public sealed class HybridOptions
{
    /// <summary>
    /// How long an object stays if its call gives no expiration; the default is 5 minutes, as with Microsoft's. While it has this default,
    /// the expiration in <c>HybridCacheOptions.DefaultEntryOptions</c> counts instead, if that is set.
    /// </summary>
    public TimeSpan Expiration { get; set; } = TimeSpan.FromMinutes(5);

    /// <summary>
    /// How long a node waits for an object that another node makes, 100 ms to 1 hour; the default is 10 s. After that it runs its own factory. The runner renews its right
    /// to make the object; if it stops, another node runs its factory after half of this time, or as soon as the runner is declared dead.
    /// The output cache waits as long for a page that another node renders.
    /// </summary>
    public TimeSpan MaximumWait { get; set; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// How long a factory may run, from 1 ms; null, the default, for as long as a caller waits. After that its token is cancelled, and its callers get a
    /// <see cref="TimeoutException"/>, or the expired object: see <see cref="StaleIfError"/>.
    /// </summary>
    public TimeSpan? FactoryTimeout { get; set; }

    /// <summary>
    /// Makes an object again in the background when 80 % of its lifetime are over, so that no caller waits for it. The factory then runs after the call that began it has
    /// returned, so it must not use services that end with a request. The default is false.
    /// </summary>
    public bool RefreshAhead { get; set; }

    /// <summary>
    /// How long an expired object is kept, from 0, to be returned if its factory fails. The default is 0: the callers get the exception. It costs the memory of the
    /// expired objects.
    /// </summary>
    public TimeSpan StaleIfError { get; set; }
}
