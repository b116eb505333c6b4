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
        _credentials = new TlsCredentials(files, time, logger);
        try
        {
            _credentials.Current();
        }
        catch (TlsMaterialException exception)
        {
            throw new InvalidOperationException(exception.Message, exception);
        }
    }

    /// <summary>The certificate for the next handshake.</summary>
    public SslStreamCertificateContext Current => _credentials.Current().Certificate;
}
