namespace DistCache.Simulation.Deployments;

/// <summary>What stays the same during a run: the manifest of the application, and the habits of its platform.</summary>
/// <param name="Replicas">The number of instances at the start.</param>
/// <param name="HasDisks">A StatefulSet: a replacement has the name and the volume of its predecessor, but a new address.</param>
internal sealed record Shape(int Replicas, bool HasDisks = false)
{
    /// <summary>Null for the default settings.</summary>
    public ReplicatedLayout? Layout { get; init; }

    /// <summary>The most instances that an autoscaler asks for.</summary>
    public int MostReplicas => Layout is null ? 5 : Math.Max(Replicas, Layout.ReplicaCount + 2);

    /// <summary>The machines on which the platform places its pods in turn.</summary>
    public int Hosts { get; init; } = 8;

    /// <summary>How many pods a rolling update without disks starts beyond <see cref="Replicas"/>.</summary>
    public int Surge { get; init; } = 1;

    /// <summary>The nodes have the names of their pods. Otherwise a node without a disk is named after its address.</summary>
    public bool NamesNodes { get; init; }

    /// <summary>A new pod sometimes gets the address of a deleted pod.</summary>
    public bool ReusesAddresses { get; init; }

    /// <summary>The oldest answer that service discovery gives.</summary>
    public TimeSpan MaximumLag { get; init; }

    /// <summary>A failing source repeats its last addresses, as a URL or <c>FindSeeds</c> does. A DNS name has none then.</summary>
    public bool KeepsLastSeeds { get; init; }

    /// <summary>The lease of the singleton.</summary>
    public TimeSpan Lease { get; init; } = TimeSpan.FromSeconds(30);
}
