using System.Security.Cryptography.X509Certificates;

namespace DistCache;

/// <summary>
/// TLS for the connections between nodes: encryption, and authentication by certificates of a trusted authority. TLS is on if a certificate
/// is set. Set one on every node of the cluster; <see cref="Stage"/> turns TLS on in a running cluster. Handshakes check at most once a
/// second whether the files have changed. New connections then use the renewed certificate; existing ones stay open.
/// </summary>
public sealed class TlsOptions
{
    // Not a property, because the configuration binder would try to bind it.
    private readonly X509Certificate2Collection _authorities = [];

    /// <summary>
    /// The file with this node's certificate: PEM, followed by its intermediate certificates, or PKCS #12 (<c>.pfx</c>). The node uses it
    /// as a server and as a client, so an extended key usage must allow both.
    /// </summary>
    public string? CertificatePath { get; set; }

    /// <summary>The PEM file with the certificate's private key. Not needed if <see cref="CertificatePath"/> contains the key.</summary>
    public string? KeyPath { get; set; }

    /// <summary>The password of the PKCS #12 file or of the encrypted PEM key. Default: none.</summary>
    public string? Password { get; set; }

    /// <summary>
    /// A PEM file with the authorities that sign the nodes' certificates: roots or issuing (intermediate) authorities. Every certificate
    /// that such an authority signed is trusted, so prefer an authority that signs only for this cluster. Default: the authorities given to
    /// <see cref="TrustAuthority"/>, or else the authorities that the system trusts.
    /// </summary>
    public string? AuthorityPath { get; set; }

    /// <summary>
    /// A DNS name that the certificates of all nodes contain, such as <c>cache.internal</c>. Every peer's certificate must contain this
    /// name, whatever the peer's address is. If this is not set, a server's certificate must match the host name or address to which the
    /// client connects, and a client may have any trusted certificate.
    /// </summary>
    public string? PeerName { get; set; }

    /// <summary>
    /// Clients must have a certificate too (mutual TLS). Default: true. If this is false and there is no
    /// <see cref="ClusterOptions.SharedSecret"/>, every client that reaches the port can read and write the cache.
    /// </summary>
    public bool RequireClientCertificate { get; set; } = true;

    /// <summary>
    /// How far nodes use the certificate. Default: <see cref="SecurityStage.Required"/> if a certificate is set. Set it only to turn
    /// certificates on or off in a running cluster.
    /// </summary>
    public SecurityStage? Stage { get; set; }

    internal Func<X509Certificate2>? Provider { get; private set; }

    // The name by which messages call a property. The Redis port loads its certificate with these options, and has other names for them.
    internal Func<string, string> NameOf { get; init; } = static property => $"Cluster.Tls.{property}";

    // There is a certificate, so TLS is on.
    internal bool IsOn => Provider is not null || CertificatePath is not null;

    // An option was set that has no effect without a certificate.
    internal bool IsHalfSet =>
        !IsOn
        && (KeyPath is not null || Password is not null || AuthorityPath is not null || PeerName is not null || _authorities.Count > 0);

    /// <summary>Uses a certificate with its private key, instead of <see cref="CertificatePath"/>.</summary>
    public void UseCertificate(X509Certificate2 certificate)
    {
        ArgumentNullException.ThrowIfNull(certificate);
        Provider = () => certificate;
    }

    /// <summary>
    /// Calls a function for the certificate at each handshake, instead of reading <see cref="CertificatePath"/>. The function must be fast
    /// and thread-safe, and return a new object for a renewed certificate. If it fails, the node logs a warning and keeps using the last
    /// certificate.
    /// </summary>
    public void UseCertificate(Func<X509Certificate2> provider)
    {
        ArgumentNullException.ThrowIfNull(provider);
        Provider = provider;
    }

    /// <summary>
    /// Trusts peers whose certificates are signed by this authority, in addition to those in <see cref="AuthorityPath"/>.
    /// </summary>
    public void TrustAuthority(X509Certificate2 authority)
    {
        ArgumentNullException.ThrowIfNull(authority);
        _authorities.Add(authority);
    }

    // The authorities given to TrustAuthority.
    internal X509Certificate2Collection GivenAuthorities() => _authorities;

    internal void TurnOff()
    {
        (CertificatePath, KeyPath, Password, AuthorityPath, PeerName, Provider, Stage) = (null, null, null, null, null, null, null);
        _authorities.Clear();
    }
}
