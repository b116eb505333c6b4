using System.Security.Cryptography;
using DistCache.Protocol;
using Grpc.Core;
using Microsoft.AspNetCore.Http;

namespace DistCache.Transport;

/// <summary>
/// The server's side of the handshake. The client sends its Hello, and the server replies with its own. With a shared secret the client
/// then sends its proof, and the server replies with its own. All this must complete within <see cref="TransportLimits.HandshakeTimeout"/>.
/// <para>The wire protocol calls the client "dialler" and the server "listener".</para>
/// </summary>
internal static class ServerHandshake
{
    /// <summary>Runs the handshake, and returns the client's Hello once the client is accepted.</summary>
    /// <exception cref="ProtocolViolationException">The client is rejected.</exception>
    public static async Task<Hello> GreetAsync(
        TransportContext context,
        UnauthenticatedConnection connection,
        IAsyncStreamReader<Batch> requests,
        IServerStreamWriter<Batch> replies,
        HttpContext http
    )
    {
        using var either = CancellationTokenSource.CreateLinkedTokenSource(connection.Patience, http.RequestAborted, context.Closing.Token);
        try
        {
            var dialler = ControlCodec.ReadHello(await ReadAsync().ConfigureAwait(false));
            if (context.Dials.TryGetValue(new Guid(dialler.Nonce.Span), out var dial))
            {
                dial.IsSelf = true;
                throw ProtocolViolationException.Mismatch("self", "The dialler and the listener are one node.");
            }

            context.Check(dialler);
            if (context.Settings.Secret is not { } secret)
            {
                // Accept before sending the Hello, because the connection may decide this node's address and name.
                await AcceptAsync(dialler).ConfigureAwait(false);
                await replies.WriteAsync(new Batch(ControlCodec.Write(CreateHello(dialler.Channel)))).ConfigureAwait(false);
                return dialler;
            }

            var own = CreateHello(dialler.Channel);
            await replies.WriteAsync(new Batch(ControlCodec.Write(own))).ConfigureAwait(false);
            var proof = ControlCodec.ReadProof(await ReadAsync().ConfigureAwait(false));
            if (!CryptographicOperations.FixedTimeEquals(proof.Span, SharedSecretProof.ByDialler(secret, dialler, own)))
            {
                throw ProtocolViolationException.WrongSecret("The shared secret is another one (Cluster.SharedSecret).");
            }

            await AcceptAsync(dialler).ConfigureAwait(false);
            await replies
                .WriteAsync(new Batch(ControlCodec.WriteProof(context.Clock.Current, SharedSecretProof.ByListener(secret, dialler, own))))
                .ConfigureAwait(false);
            return dialler;
        }
        catch (OperationCanceledException) when (connection.Patience.IsCancellationRequested)
        {
            throw new ProtocolViolationException(
                StatusCode.ResourceExhausted,
                "silent",
                $"No complete handshake within {TransportLimits.HandshakeTimeout.TotalSeconds} s."
            );
        }

        Hello CreateHello(PeerChannel channel) => context.CreateHello(channel, RandomNumberGenerator.GetBytes(Hello.NonceBytes));

        // Must not run before the proof: only an authenticated member may move this node's clock or decide its address.
        async Task AcceptAsync(Hello dialler)
        {
            await context.WelcomeAsync(dialler).ConfigureAwait(false);
            connection.Accept();
            if (http.Connection.LocalIpAddress is { } local)
            {
                context.Connected?.Invoke(local, false);
            }
        }

        async Task<ReadOnlyMemory<byte>> ReadAsync()
        {
            if (!await requests.MoveNext(either.Token).ConfigureAwait(false))
            {
                throw ProtocolViolationException.Malformed("The stream ends before the handshake is complete.");
            }

            var bytes = requests.Current.Bytes;
            return bytes.Length <= TransportLimits.HandshakeMessageBytes
                ? bytes
                : throw ProtocolViolationException.OverLimit(
                    $"A message of {bytes.Length} bytes, where at most {TransportLimits.HandshakeMessageBytes} are allowed."
                );
        }
    }
}
