using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using DistCache.Protocol;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;

namespace DistCache.Transport;

/// <summary>
/// TLS for both ends of a connection, with HTTP/2 negotiated by ALPN. Client and server validate certificates by the same rules. Session
/// resumption is off, so that each handshake uses and validates the current certificates.
/// </summary>
internal static class TlsHandshake
{
    /// <summary>The TLS versions that HTTP/2 allows.</summary>
    private const SslProtocols Allowed = SslProtocols.Tls12 | SslProtocols.Tls13;

    /// <summary>Adds TLS to a Kestrel listener.</summary>
    public static void Serve(ListenOptions listener, TlsCredentials tls) =>
        listener.UseHttps(
            new TlsHandshakeCallbackOptions
            {
                HandshakeTimeout = TransportLimits.HandshakeTimeout,
                OnConnection = context =>
                    ValueTask.FromResult(ForListener(tls, context.Connection.Features.GetRequiredFeature<UnauthenticatedConnection>())),
            }
        );

    /// <summary>Runs the client's TLS handshake, and returns the stream for HTTP/2.</summary>
    /// <exception cref="PeerFaultException">The handshake failed; the fault has the reason.</exception>
    public static async ValueTask<DialledTlsStream> DialAsync(
        TlsCredentials tls,
        BufferedSocketStream connection,
        PeerAddress address,
        CancellationToken cancellationToken
    )
    {
        var material = tls.Current();
        string? flaw = null;
        var stream = new DialledTlsStream(connection);
        try
        {
            await stream
                .AuthenticateAsClientAsync(
                    new SslClientAuthenticationOptions
                    {
                        TargetHost = tls.PeerName ?? address.Host,
                        ClientCertificateContext = material.Certificate,
                        ApplicationProtocols = [SslApplicationProtocol.Http2],
                        CertificateChainPolicy = CreatePolicy(material),
                        EnabledSslProtocols = Allowed,
                        AllowRenegotiation = false,
                        AllowTlsResume = false,
                        RemoteCertificateValidationCallback = (_, certificate, chain, errors) =>
                            (flaw = FindFlaw(tls, certificate, chain, errors, address.Host)) is null,
                    },
                    cancellationToken
                )
                .ConfigureAwait(false);
            return stream.NegotiatedApplicationProtocol == SslApplicationProtocol.Http2
                ? stream
                : throw Refused(address, "it speaks TLS, but not HTTP/2 over it.");
        }
        catch (Exception exception) when (exception is AuthenticationException or IOException)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw flaw is not null ? Refused(address, flaw)
            : connection.HasHeard ? Refused(address, $"no TLS can be agreed on ({exception.Message}). Is Cluster.Tls set there?")
            : Refused(address, "it closed the connection where TLS was offered. Is Cluster.Tls set there?");
        }
        catch
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    private static SslServerAuthenticationOptions ForListener(TlsCredentials tls, UnauthenticatedConnection connection)
    {
        var material = tls.Current();
        var options = new SslServerAuthenticationOptions
        {
            ServerCertificateContext = material.Certificate,
            ApplicationProtocols = [SslApplicationProtocol.Http2],
            EnabledSslProtocols = Allowed,
            AllowRenegotiation = false,
            AllowTlsResume = false,
        };
        if (tls.RequiresClientCertificate)
        {
            options.ClientCertificateRequired = true;
            options.CertificateChainPolicy = CreatePolicy(material);
            options.RemoteCertificateValidationCallback = (_, certificate, chain, errors) =>
            {
                if (FindFlaw(tls, certificate, chain, errors, dialledHost: null) is not { } flaw)
                {
                    return true;
                }

                connection.Flaw = $"As a client, {flaw}";
                return false;
            };
        }

        return options;
    }

    /// <summary>Returns why the peer's certificate is rejected, as a sentence; null if it is accepted.</summary>
    private static string? FindFlaw(
        TlsCredentials tls,
        X509Certificate? certificate,
        X509Chain? chain,
        SslPolicyErrors errors,
        string? dialledHost
    )
    {
        if (certificate is not X509Certificate2 shown)
        {
            return "it shows no certificate (Cluster.Tls).";
        }

        var name = LogSanitizer.Clean(shown.Subject);
        if (errors.HasFlag(SslPolicyErrors.RemoteCertificateChainErrors) && !EndsAtIssuingAuthority(chain))
        {
            var flaws = chain
                ?.ChainElements.SelectMany(element => element.ChainElementStatus)
                .Concat(chain.ChainStatus)
                .Select(status => status.Status)
                .Distinct();
            return $"its certificate \"{name}\" is not accepted: {string.Join(", ", flaws ?? [])}. "
                + $"Is it signed by one of Cluster.Tls.AuthorityPath, and of today?";
        }

        var expected = tls.PeerName ?? dialledHost;
        return expected is null || shown.MatchesHostname(expected, allowWildcards: true, allowCommonName: false) ? null
            : tls.PeerName is not null ? $"its certificate \"{name}\" is not for \"{expected}\" (Cluster.Tls.PeerName)."
            : $"its certificate \"{name}\" is not for the address that was dialled, \"{expected}\". "
                + $"Put that into the certificate, or a name that all have into Cluster.Tls.PeerName.";
    }

    /// <summary>
    /// True if a configured authority signed the certificate, and the chain's only error is that .NET does not accept an intermediate
    /// authority as a trust anchor. The peer's own certificate does not count, because an authority is trusted only for what it signed.
    /// Whole certificates are compared, because <c>Equals</c> looks only at the issuer's name and the serial number, which anyone can
    /// forge.
    /// </summary>
    private static bool EndsAtIssuingAuthority(X509Chain? chain) =>
        chain is not null
        && chain
            .ChainStatus.Concat(chain.ChainElements.SelectMany(static element => element.ChainElementStatus))
            .All(static status => status.Status is X509ChainStatusFlags.PartialChain or X509ChainStatusFlags.UntrustedRoot)
        && chain
            .ChainElements.Skip(1)
            .Any(element =>
                chain.ChainPolicy.CustomTrustStore.Any(authority =>
                    authority.RawDataMemory.Span.SequenceEqual(element.Certificate.RawDataMemory.Span)
                )
            );

    private static PeerFaultException Refused(PeerAddress address, string reason) =>
        new(new PeerFault(FaultKind.Refused, $"{address} cannot be spoken to: {reason}"));

    /// <summary>The policy downloads nothing during a handshake, neither intermediate certificates nor revocation lists.</summary>
    private static X509ChainPolicy CreatePolicy(TlsMaterial material)
    {
        var policy = new X509ChainPolicy { RevocationMode = X509RevocationMode.NoCheck, DisableCertificateDownloads = true };
        if (material.Authorities.Count > 0)
        {
            policy.TrustMode = X509ChainTrustMode.CustomRootTrust;
            policy.CustomTrustStore.AddRange(material.Authorities);
        }

        return policy;
    }
}

/// <summary>Carries a <c>PeerFault</c> through the HTTP client to the code that started the dial.</summary>
internal sealed class PeerFaultException(PeerFault fault) : Exception(fault.Reason)
{
    public PeerFault Fault { get; } = fault;
}
