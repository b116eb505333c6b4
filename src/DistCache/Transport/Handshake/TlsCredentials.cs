using System.Security.Cryptography.X509Certificates;
using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Transport;

/// <summary>
/// The current certificates of this node. A handshake checks the files for renewed certificates, at most once a second. If the files cannot
/// be read, for example while they are being written, the last good certificates stay in use and the problem is logged.
/// </summary>
internal sealed class TlsCredentials(TlsOptions options, TimeProvider time, ILogger logger)
{
    private static readonly TimeSpan LookEvery = TimeSpan.FromSeconds(1);

    private Seen? _seen;
    private string? _problem;
    private long _lookedAt;

    /// <summary>True if clients must present a certificate (mutual TLS).</summary>
    public bool RequiresClientCertificate => options.RequireClientCertificate;

    /// <summary>The name that every peer's certificate must match; null to match a server's certificate against the dialled host.</summary>
    public string? PeerName => options.PeerName;

    /// <exception cref="TlsMaterialException">The certificates cannot be loaded, and none were loaded before.</exception>
    public TlsMaterial Current()
    {
        var seen = Volatile.Read(ref _seen);
        var isLook = seen is null || IsTimeToLook();
        if (seen is not null && !isLook && options.Provider is null)
        {
            return seen.Material;
        }

        try
        {
            var now = Look(seen, isLook);
            Volatile.Write(ref _problem, null);
            return now.Material;
        }
        catch (Exception exception) when (seen is not null)
        {
            // The application's provider may throw any exception. Log each problem once, not at each handshake.
            if (Interlocked.Exchange(ref _problem, exception.Message) != exception.Message)
            {
                Log.CertificateNotRenewed(logger, exception.Message);
            }

            return seen.Material;
        }
    }

    private bool IsTimeToLook()
    {
        var lookedAt = Volatile.Read(ref _lookedAt);
        return time.GetElapsedTime(lookedAt) >= LookEvery
            && Interlocked.CompareExchange(ref _lookedAt, time.GetTimestamp(), lookedAt) == lookedAt;
    }

    /// <summary>
    /// Reloads the certificates if they have changed. Concurrent handshakes may all do so, but only one of them logs the renewal.
    /// </summary>
    private Seen Look(Seen? seen, bool readsFiles)
    {
        var files = readsFiles || seen is null ? TlsFiles.Read(options) : seen.Files;
        var given = options.Provider?.Invoke();
        if (seen is not null && files.Equals(seen.Files) && ReferenceEquals(given, seen.Given))
        {
            return seen;
        }

        var now = new Seen(files, given, TlsMaterial.Load(options, files, given));
        if (Interlocked.CompareExchange(ref _seen, now, seen) == seen)
        {
            if (seen is not null)
            {
                var certificate = now.Material.Certificate.TargetCertificate;
                Log.CertificateRenewed(logger, certificate.Thumbprint, certificate.NotAfter);
            }

            if (now.Material.Roots is { Length: > 0 } roots && roots != seen?.Material.Roots)
            {
                Log.RootTrusted(logger, roots);
            }
        }

        return now;
    }

    private sealed record Seen(TlsFiles Files, X509Certificate2? Given, TlsMaterial Material);
}
