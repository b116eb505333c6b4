using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace DistCache.TestHarness;

/// <summary>A temporary folder with an authority, and with one certificate for 127.0.0.1 and cache.internal.</summary>
public sealed class CertificateFiles : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("distcache-tls-").FullName;

    public CertificateFiles()
    {
        using var authorityKey = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var authority = new CertificateRequest("CN=cluster tests", authorityKey, HashAlgorithmName.SHA256);
        authority.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        using var signer = authority.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest("CN=node", key, HashAlgorithmName.SHA256);
        var names = new SubjectAlternativeNameBuilder();
        names.AddIpAddress(IPAddress.Loopback);
        names.AddDnsName("cache.internal");
        request.CertificateExtensions.Add(names.Build());
        using var certificate = request.Create(signer, signer.NotBefore, signer.NotAfter, [1]);
        File.WriteAllText(Path.Combine(_folder, "authority.crt"), signer.ExportCertificatePem());
        File.WriteAllText(Path.Combine(_folder, "node.pem"), certificate.ExportCertificatePem() + "\n" + key.ExportPkcs8PrivateKeyPem());
    }

    /// <summary>The arguments that give a node these files.</summary>
    public string[] Arguments =>
        [
            $"--DistCache:Cluster:Tls:CertificatePath={Path.Combine(_folder, "node.pem")}",
            $"--DistCache:Cluster:Tls:AuthorityPath={Path.Combine(_folder, "authority.crt")}",
        ];

    public void Dispose() => Directory.Delete(_folder, recursive: true);
}
