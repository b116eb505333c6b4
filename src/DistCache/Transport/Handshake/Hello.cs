using DistCache.Protocol;

namespace DistCache.Transport;

/// <summary>The first message each way: which node speaks, and on which channel.</summary>
/// <param name="Protocol">The version of docs/wire-protocol.md that the sender speaks.</param>
/// <param name="Cluster">The name of its cluster.</param>
/// <param name="Identity">Its name and incarnation.</param>
/// <param name="Nonce">16 random bytes, new for each connection: a node knows itself by them, and no proof is good twice.</param>
/// <param name="Clock">Its hybrid clock.</param>
/// <param name="Channel">What the dialler wants the connection for; the listener repeats it.</param>
/// <param name="HasSecret">A proof of the shared secret follows, and one is expected.</param>
internal sealed record Hello(
    uint Protocol,
    string Cluster,
    NodeIdentity Identity,
    ReadOnlyMemory<byte> Nonce,
    ulong Clock,
    PeerChannel Channel,
    bool HasSecret
)
{
    public const int NonceBytes = 16;

    /// <summary>None of a node of the first release.</summary>
    public PeerFeatures Features { get; init; }

    /// <summary>The name of the application that the node belongs to; empty if it does not say.</summary>
    public string Application { get; init; } = "";

    /// <summary>A hash of each of its seeds, as it is written and by each address that it resolves to.</summary>
    public IReadOnlyList<ulong> SeedHashes { get; init; } = [];
}
