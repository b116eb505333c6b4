using System.Security.Cryptography;
using DistCache.Protocol;
using Grpc.Core;
using Microsoft.AspNetCore.Http;

namespace DistCache.Transport;

/// <summary>
/// The listener's side of the handshake: the dialler's Hello, ours, and with a secret the dialler's proof before ours, all within
/// <see cref="TransportLimits.HandshakeTimeout"/>.
/// </summary>
internal static class ServerHandshake
{
    /// <summary>Gives the dialler's Hello once it is accepted.</summary>
    /// <exception cref="ProtocolViolationException">It is not.</exception>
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
                // Before this node says who it is: the connection may decide its address.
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

        // Not before the proof: only a member may move this node's clock, or show it its address.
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
