namespace DistCache.Transport;

/// <summary>What lies between TCP and HTTP/2 on a connection between nodes.</summary>
internal enum ConnectionKind
{
    ClearText,

    /// <summary>Mutual TLS with the identity that derives from the peer secret.</summary>
    DerivedTls,

    /// <summary>TLS with the certificates of <c>Cluster.Tls</c>.</summary>
    CertificateTls,
}
