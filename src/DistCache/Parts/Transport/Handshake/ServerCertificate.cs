using System.Net.Security;
using Microsoft.Extensions.Logging;

namespace DistCache.Transport;

/// <summary>A certificate in files for a port other than the peer port. It is read and renewed as the peer port's certificate is.</summary>
internal sealed class ServerCertificate
{
    private readonly TlsCredentials _credentials;

    /// <exception cref="InvalidOperationException">The files cannot be used. The message names the option and the remedy.</exception>
    public ServerCertificate(TlsOptions files, TimeProvider time, ILogger logger)
    {
        if (TlsMaterial.FindProblem(files) is { } problem)
        {
            throw new InvalidOperationException(problem);
        }

        // Load it now, so that there is a certificate to keep if the files are being replaced at the first handshake.
        _credentials = new TlsCredentials(files, time, logger);
        _credentials.Current();
    }

    /// <summary>The certificate for the next handshake.</summary>
    public SslStreamCertificateContext Current => _credentials.Current().Certificate;

    /// <inheritdoc cref="TlsCredentials.Watch"/>
    public void Watch(CancellationToken stopping) => _credentials.Watch(stopping);
}
