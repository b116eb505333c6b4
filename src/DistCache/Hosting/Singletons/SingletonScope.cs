namespace DistCache.Hosting;

/// <summary>Carries the term into the scope in which a cluster singleton runs.</summary>
internal sealed class SingletonScope
{
    private ClusterSingletonTerm? _term;

    public ClusterSingletonTerm Term =>
        _term
        ?? throw new InvalidOperationException(
            "ClusterSingletonTerm exists only in the scope of a service that AddClusterSingleton has registered. Inject it into that "
                + "service, and pass it on to code in other scopes."
        );

    public void Begin(ClusterSingletonTerm term) => _term = term;
}
