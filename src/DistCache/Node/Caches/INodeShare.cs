namespace DistCache.Caches;

/// <summary>What the Redis port needs because several service providers may share its node.</summary>
internal interface INodeShare
{
    /// <summary>False if this provider is a copy of the host's container, and the host runs this factory's hosted service.</summary>
    bool Runs(Func<IServiceProvider, object> factory);

    /// <summary>Returns the node's only instance of a type, which is closed when the node is disposed.</summary>
    T GetPart<T>(Func<T> create, Action<T> close)
        where T : class;
}
