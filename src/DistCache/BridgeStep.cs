namespace DistCache;

/// <summary>
/// How far an application has moved from its old <c>IDistributedCache</c>, such as Redis, to DistCache. Each step is one rolling
/// deployment. The way in is <see cref="Prepare"/>, <see cref="Copy"/>, <see cref="Switch"/> and <see cref="Done"/>. The way back is
/// <see cref="Return"/>, <see cref="Switch"/>, <see cref="Copy"/> and <see cref="Prepare"/>.
/// </summary>
public enum BridgeStep
{
    /// <summary>
    /// The old cache answers and stores, and a write removes its key from DistCache. Only this step may run beside instances that know
    /// just the old cache.
    /// </summary>
    Prepare,

    /// <summary>The old cache answers, and both caches store. A session is copied when it is used.</summary>
    Copy,

    /// <summary>DistCache answers, and both caches store.</summary>
    Switch,

    /// <summary>DistCache answers and stores. The old cache is not used, and need not be registered.</summary>
    Done,

    /// <summary>The first step back from <see cref="Done"/>: as <see cref="Switch"/>, and each read corrects the old cache.</summary>
    Return,
}
