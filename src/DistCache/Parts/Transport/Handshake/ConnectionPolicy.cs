namespace DistCache.Transport;

/// <summary>
/// The one way in which a node opens connections, and all ways that its port accepts. A peer's answer never changes what a node sends, so
/// nobody on the path can force a weaker way. Secrets are in UTF-8. The default is clear text without a secret.
/// </summary>
internal sealed record ConnectionPolicy
{
    public ConnectionKind SentKind { get; init; }

    /// <summary>The secret that this node proves as a client; null if it proves none.</summary>
    public byte[]? SentSecret { get; init; }

    public bool AcceptsClearText { get; init; } = true;

    /// <summary>The port refuses a client that proves no secret.</summary>
    public bool RequiresProof { get; init; }

    /// <summary>The secrets whose proofs the port accepts.</summary>
    public IReadOnlyList<byte[]> ProofSecrets { get; init; } = [];

    /// <summary>The secrets whose derived identities the port accepts. A node that sends derived TLS uses the first.</summary>
    public IReadOnlyList<byte[]> TlsSecrets { get; init; } = [];

    /// <summary>The certificates; null if the port does not accept TLS with certificates.</summary>
    public TlsCredentials? Certificates { get; init; }

    public bool AcceptsTls => Certificates is not null || TlsSecrets.Count > 0;
}
