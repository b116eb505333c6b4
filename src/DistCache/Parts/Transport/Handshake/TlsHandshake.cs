using System.Net.Security;
using System.Security.Authentication;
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
    /// <summary>Begins the reason for rejecting the key or certificate of a client.</summary>
    public const string ClientFlaw = "As a client, ";

    /// <summary>The TLS versions that HTTP/2 allows.</summary>
    private const SslProtocols Allowed = SslProtocols.Tls12 | SslProtocols.Tls13;

    /// <summary>Adds TLS to a Kestrel listener.</summary>
    public static void Serve(ListenOptions listener, TransportContext context) =>
        listener.UseHttps(
            new TlsHandshakeCallbackOptions
            {
                HandshakeTimeout = TransportLimits.HandshakeTimeout,
                OnConnection = client =>
                    ValueTask.FromResult(
                        ForListener(
                            context,
                            client.ClientHelloInfo.ServerName,
                            client.Connection.Features.GetRequiredFeature<UnauthenticatedConnection>()
                        )
                    ),
            }
        );

    /// <summary>Runs the client's TLS handshake, and returns the stream for HTTP/2.</summary>
    /// <exception cref="PeerFaultException">The peer has answered, but the handshake failed; the fault has the reason.</exception>
    public static async ValueTask<DialledTlsStream> DialAsync(
        TransportContext context,
        BufferedSocketStream connection,
        WriteLoopGate gate,
        PeerAddress address,
        CancellationToken cancellationToken
    )
    {
        string? flaw = null;
        var options = CreateClientOptions(context, address, found => flaw = found);
        var stream = new DialledTlsStream(connection, gate);
        try
        {
            await stream.AuthenticateAsClientAsync(options, cancellationToken).ConfigureAwait(false);
            return stream.NegotiatedApplicationProtocol == SslApplicationProtocol.Http2
                ? stream
                : throw Refused(address, "it speaks TLS, but not HTTP/2 over it.");
        }
        catch (Exception exception) when (exception is AuthenticationException or IOException && connection.FirstByte is not null)
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw connection.FirstByte switch
            {
                _ when flaw is not null => Refused(address, flaw),
                FirstByte.Http2Server => new PeerFaultException(FirstByte.Mismatch(address, context.Settings.Security.SentKind)),
                FirstByte.TlsHandshake when exception is IOException => new PeerFaultException(
                    new PeerFault(FaultKind.Unreachable, $"The connection to {address} broke during the TLS handshake: {exception.Message}")
                ),
                _ => Refused(address, $"TLS negotiation failed ({exception.Message}). Is Cluster.Encryption or Cluster.Tls set there?"),
            };
        }
        catch
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Runs the client's handshake for the lean carrier. After a failure, <see cref="DialAsync"/> finds the reason.</summary>
    public static Task<SslStream> DialLeanAsync(
        TransportContext context,
        Stream connection,
        PeerAddress address,
        CancellationToken cancellationToken
    )
    {
        var options = CreateClientOptions(context, address, static _ => { });
        options.ApplicationProtocols!.Add(LeanProtocol.TlsMark);
        return SecureAsync(connection, stream => stream.AuthenticateAsClientAsync(options, cancellationToken));
    }

    /// <summary>Runs the server's handshake for the lean carrier, by the same rules as <see cref="Serve"/>.</summary>
    public static Task<SslStream> AcceptLeanAsync(
        TransportContext context,
        Stream connection,
        UnauthenticatedConnection newcomer,
        CancellationToken cancellationToken
    ) =>
        SecureAsync(connection, stream =>
            stream.AuthenticateAsServerAsync(
                (_, client, _, _) => ValueTask.FromResult(ForListener(context, client.ServerName, newcomer)),
                state: null,
                cancellationToken
            )
        );

    private static async Task<SslStream> SecureAsync(Stream connection, Func<SslStream, Task> authenticate)
    {
        var stream = new SslStream(connection);
        try
        {
            await authenticate(stream).ConfigureAwait(false);
            return stream;
        }
        catch
        {
            await stream.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    private static SslClientAuthenticationOptions CreateClientOptions(
        TransportContext context,
        PeerAddress address,
        Action<string?> onChecked
    )
    {
        var (serverName, identity) = ForDialler(context, address);
        return new SslClientAuthenticationOptions
        {
            TargetHost = serverName,
            ClientCertificateContext = identity.Certificate,
            ApplicationProtocols = [SslApplicationProtocol.Http2],
            CertificateChainPolicy = identity.Chain,
            EnabledSslProtocols = Allowed,
            AllowRenegotiation = false,

            // This value also keeps the certificate private. On Windows, .NET 10 caches it as the credential of clients without a
            // certificate (dotnet/runtime#132563), but only of those with the same protocols and the same value here.
            AllowTlsResume = false,
            RemoteCertificateValidationCallback = (_, certificate, chain, errors) =>
            {
                var flaw = identity.FindFlaw(certificate, chain, errors);
                onChecked(flaw);
                return flaw is null;
            },
        };
    }

    private static (string ServerName, TlsIdentity Identity) ForDialler(TransportContext context, PeerAddress address)
    {
        if (context.Settings.Security is { SentKind: ConnectionKind.CertificateTls, Certificates: { } tls })
        {
            return (tls.PeerName ?? address.Host, TlsIdentity.Of(tls, address.Host));
        }

        var own = context.Identities.Load()[0];
        return (own.Name, TlsIdentity.Of(own));
    }

    /// <summary>Chooses the identity by the server name that the client has sent.</summary>
    private static SslServerAuthenticationOptions ForListener(
        TransportContext context,
        string? serverName,
        UnauthenticatedConnection connection
    )
    {
        var derived = context.Identities.Load();
        if (derived.FirstOrDefault(identity => identity.Name.Equals(serverName, StringComparison.OrdinalIgnoreCase)) is { } asked)
        {
            return CreateServerOptions(TlsIdentity.Of(asked), isMutual: true, connection);
        }

        if (context.Settings.Security.Certificates is { } tls && (derived.Count == 0 || !DerivedIdentity.IsName(serverName)))
        {
            return CreateServerOptions(TlsIdentity.Of(tls, dialledHost: null), tls.RequiresClientCertificate, connection);
        }

        // Present a certificate even though the client will be rejected, so that the client can report the reason.
        var flaw = TlsIdentity.DescribeOtherKey(serverName);
        connection.Flaw = ClientFlaw + flaw;
        return CreateServerOptions(TlsIdentity.Of(derived[0]) with { FindFlaw = (_, _, _) => flaw }, isMutual: true, connection);
    }

    private static SslServerAuthenticationOptions CreateServerOptions(
        TlsIdentity identity,
        bool isMutual,
        UnauthenticatedConnection connection
    )
    {
        var options = new SslServerAuthenticationOptions
        {
            ServerCertificateContext = identity.Certificate,
            ApplicationProtocols = [SslApplicationProtocol.Http2],
            EnabledSslProtocols = Allowed,
            AllowRenegotiation = false,
            AllowTlsResume = false,
        };
        if (isMutual)
        {
            options.ClientCertificateRequired = true;
            options.CertificateChainPolicy = identity.Chain;
            options.RemoteCertificateValidationCallback = (_, certificate, chain, errors) =>
            {
                if (identity.FindFlaw(certificate, chain, errors) is not { } flaw)
                {
                    return true;
                }

                connection.Flaw = ClientFlaw + flaw;
                return false;
            };
        }

        return options;
    }

    private static PeerFaultException Refused(PeerAddress address, string reason) =>
        new(new PeerFault(FaultKind.Refused, $"Cannot communicate with {address}: {reason}"));
}

/// <summary>Carries a <c>PeerFault</c> through the HTTP client to the code that started the dial.</summary>
internal sealed class PeerFaultException(PeerFault fault) : Exception(fault.Reason)
{
    public PeerFault Fault { get; } = fault;
}
