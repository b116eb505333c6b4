using DistCache.Protocol;
using DistCache.Simulation.Replication;

namespace DistCache.Simulation.Deployments;

/// <summary>One instance as the platform knows it. It keeps its address until it is deleted, also while its process restarts.</summary>
internal sealed class Pod(SimulatedNode node, int ordinal, int host, Release release)
{
    /// <summary>With disks, the later pods of this <see cref="Ordinal"/> have the same node.</summary>
    public SimulatedNode Node { get; } = node;

    public PeerAddress Address { get; } = node.Address;

    /// <summary>Its place in a StatefulSet. Without disks, each pod has a new one.</summary>
    public int Ordinal { get; } = ordinal;

    public int Host { get; } = host;

    public Release Release { get; } = release;

    /// <summary>Its process; null while none runs.</summary>
    public Instance? Instance { get; set; }

    /// <summary>The result of its last readiness probe.</summary>
    public bool IsReady { get; set; }

    /// <summary>The platform has decided to end it, and no longer counts it as a replica.</summary>
    public bool IsTerminating { get; set; }

    /// <summary>No process will run in it again.</summary>
    public bool IsOver { get; set; }

    public int Restarts { get; set; }

    public override string ToString() => Node.Name;
}

/// <summary>One process of a pod.</summary>
internal sealed class Instance(Pod pod, Life life, CacheProcess cache)
{
    public Pod Pod { get; } = pod;

    public Life Life { get; } = life;

    public CacheProcess Cache { get; } = cache;

    /// <summary>It has passed its startup probe.</summary>
    public bool IsAdmitted { get; set; }

    /// <summary>When it got SIGTERM.</summary>
    public TimeSpan? StoppingSince { get; set; }

    /// <summary>It gets requests.</summary>
    public bool IsServing => IsAdmitted && StoppingSince is null && !Life.IsOver;

    public override string ToString() => Pod.ToString();
}

/// <summary>A version of the application.</summary>
/// <param name="Number">Tells it from the other versions.</param>
/// <param name="CrashesAfter">Each of its processes crashes so long after its start, ready or not; null for a sound version.</param>
internal sealed record Release(int Number, TimeSpan? CrashesAfter = null);
