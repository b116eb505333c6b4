namespace DistCache.Routing;

/// <summary>How many owners must store a write.</summary>
internal static class Quorum
{
    /// <summary>The copies that an acknowledgement needs while all members are reachable.</summary>
    public static int CopiesNeeded(WriteAck ack, int replicaCount) =>
        ack switch
        {
            WriteAck.Primary => 1,
            WriteAck.All => replicaCount + 1,
            _ => ((replicaCount + 1) / 2) + 1,
        };
}
