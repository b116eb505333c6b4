using System.Net;
using System.Security.Cryptography;
using System.Text;

namespace DistCache.Transport;

/// <summary>
/// Shows knowledge of the shared secret without sending it: HMAC-SHA256 under the secret over
/// <code>
/// byte      role: 1 dialler, 2 listener
/// byte      channel
/// uint32    protocol version, big endian
/// string    cluster name                         (a string: uint32 length, big endian, then UTF-8)
/// string    dialler's name,   int64 its incarnation, big endian, 16 bytes its nonce
/// string    listener's name,  int64 its incarnation, big endian, 16 bytes its nonce
/// </code>
/// The role keeps a proof from being reflected, the two nonces keep it from being replayed. The dialler proves first, so that an
/// unauthenticated client learns nothing that depends on the secret.
/// </summary>
internal static class SharedSecretProof
{
    public const int Bytes = HMACSHA256.HashSizeInBytes;

    public static byte[] ByDialler(ReadOnlySpan<byte> secret, Hello dialler, Hello listener) => Compute(1, secret, dialler, listener);

    public static byte[] ByListener(ReadOnlySpan<byte> secret, Hello dialler, Hello listener) => Compute(2, secret, dialler, listener);

    private static byte[] Compute(byte role, ReadOnlySpan<byte> secret, Hello dialler, Hello listener) =>
        HMACSHA256.HashData(
            secret,
            [role, (byte)dialler.Channel, .. Of((int)dialler.Protocol), .. Of(dialler.Cluster), .. Of(dialler), .. Of(listener)]
        );

    private static byte[] Of(Hello node) =>
        [
            .. Of(node.Identity.Name.ToString()),
            .. BitConverter.GetBytes(IPAddress.HostToNetworkOrder(node.Identity.Incarnation)),
            .. node.Nonce.Span,
        ];

    private static byte[] Of(string text) => [.. Of(Encoding.UTF8.GetByteCount(text)), .. Encoding.UTF8.GetBytes(text)];

    private static byte[] Of(int number) => BitConverter.GetBytes(IPAddress.HostToNetworkOrder(number));
}
