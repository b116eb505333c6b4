using System.Security.Cryptography.X509Certificates;
using DistCache.Tests.Membership;
using DistCache.Tests.Transport;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Hosting;

/// <summary>A node to which nobody connects still notices what happens to its certificate files.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class CertificateRenewalTests : IDisposable
{
    private const int Renewed = 520;
    private const int NotRenewed = 521;
    private const int NotTrusted = 524;

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("distcache-tls-");
    private readonly TestAuthority _authority = new();
    private readonly LineLogger _log = new();

    private string CertificateFile => Path.Combine(_folder.FullName, "node.pem");

    public void Dispose()
    {
        _authority.Dispose();
        _folder.Delete(recursive: true);
    }

    [Test]
    public async Task BrokenFile_IsWarnedOfOnce_AndItsRepairIsLogged()
    {
        using var host = await StartAsync();

        Replace("no certificate");
        Assert.That(await WaitForAsync(NotRenewed), Does.Contain("Cluster.Tls.CertificatePath").And.Contain("Give PEM"));

        using var second = _authority.Issue();
        Replace(PemOf(second));
        Assert.That(await WaitForAsync(Renewed), Does.Contain(second.Thumbprint));
        Assert.That(LinesOf(NotRenewed), Has.Length.EqualTo(1));
        Assert.That(LinesOf(NotTrusted), Is.Empty);
    }

    [TestCase(-3, -1)]
    [TestCase(1, 3)]
    public async Task Certificate_ThatIsNotValidNow_IsNotUsed(double fromDays, double toDays)
    {
        using var host = await StartAsync();

        using var second = _authority.Issue(from: fromDays, to: toDays);
        Replace(PemOf(second));

        Assert.That(await WaitForAsync(NotRenewed), Does.Contain("Renew it"));
        Assert.That(LinesOf(Renewed), Is.Empty);
    }

    [Test]
    public async Task Certificate_OfAnUntrustedAuthority_IsWarnedOf()
    {
        using var host = await StartAsync();

        using var stranger = new TestAuthority("another authority");
        using var second = stranger.Issue();
        Replace(PemOf(second));

        Assert.That(await WaitForAsync(NotTrusted), Does.Contain("Cluster.Tls.AuthorityPath"));
    }

    [Test]
    public async Task Certificate_ThatIsOnlyForServers_IsWarnedOf()
    {
        using var host = await StartAsync();

        using var second = _authority.Issue(usages: TestAuthority.ServerUsage);
        Replace(PemOf(second));

        Assert.That(await WaitForAsync(NotTrusted), Does.Contain(nameof(X509ChainStatusFlags.NotValidForUsage)));
    }

    private async Task<IHost> StartAsync()
    {
        using var first = _authority.Issue();
        Replace(PemOf(first));
        var host = NodeRegistration.BuildHost(seed: null, _log, options =>
        {
            options.Cluster.Tls.CertificatePath = CertificateFile;
            options.Cluster.Tls.TrustAuthority(_authority.Certificate);
        });
        await host.StartAsync();
        return host;
    }

    /// <summary>The node never sees half a file.</summary>
    private void Replace(string text)
    {
        File.WriteAllText($"{CertificateFile}.new", text);
        File.Move($"{CertificateFile}.new", CertificateFile, overwrite: true);
    }

    private async Task<string> WaitForAsync(int eventId)
    {
        await Wait.UntilAsync(() => LinesOf(eventId).Length > 0, $"event {eventId}");
        return LinesOf(eventId)[0];
    }

    private string[] LinesOf(int eventId) =>
        [.. _log.Collector.GetSnapshot().Where(record => record.Id.Id == eventId).Select(static record => record.Message)];

    private static string PemOf(X509Certificate2 certificate)
    {
        using var key = certificate.GetECDsaPrivateKey()!;
        return $"{certificate.ExportCertificatePem()}\n{key.ExportPkcs8PrivateKeyPem()}";
    }
}
