using System.Buffers.Binary;
using System.Security.Cryptography;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.AuthenticatedEncryption;
using Microsoft.AspNetCore.DataProtection.AuthenticatedEncryption.ConfigurationModel;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Web;

/// <summary>
/// The Data Protection key of one secret for one period of 90 days. This is a stored format: a change makes all cookies unreadable.
/// <code>
/// period     = whole periods since 1970-01-01T00:00Z, as 2 bytes, big-endian
/// key id     = period | HKDF-SHA256(secret, salt, info: "id" | period, 14 bytes)      (RFC 5869)
/// master key = HKDF-SHA256(secret, salt, info: "key" | period, 64 bytes), for AES-256-CBC with HMAC-SHA256
/// </code>
/// The id names its period, so a reader can derive the key of any payload without looking at its own clock.
/// </summary>
internal sealed class DerivedKey : IKey
{
    private const int IdBytes = 16;
    private const int MasterKeyBytes = 64;

    private static readonly TimeSpan PeriodLength = TimeSpan.FromDays(90);

    private readonly IAuthenticatedEncryptor _encryptor;

    public DerivedKey(byte[] secret, ushort period)
    {
        var masterKey = new byte[MasterKeyBytes];
        Derive(secret, "key"u8, period, masterKey);
        var algorithms = new AuthenticatedEncryptorConfiguration
        {
            EncryptionAlgorithm = EncryptionAlgorithm.AES_256_CBC,
            ValidationAlgorithm = ValidationAlgorithm.HMACSHA256,
        };
        Descriptor = new AuthenticatedEncryptorDescriptor(algorithms, new Secret(masterKey));
        CryptographicOperations.ZeroMemory(masterKey);
        (Period, KeyId) = (period, IdOf(secret, period));
        _encryptor = new AuthenticatedEncryptorFactory(NullLoggerFactory.Instance).CreateEncryptorInstance(this)!;
    }

    public ushort Period { get; }

    public Guid KeyId { get; }

    public IAuthenticatedEncryptorDescriptor Descriptor { get; }

    public DateTimeOffset CreationDate => ActivationDate;

    public DateTimeOffset ActivationDate => DateTimeOffset.UnixEpoch + (Period * PeriodLength);

    public DateTimeOffset ExpirationDate => ActivationDate + PeriodLength;

    public bool IsRevoked => false;

    private static ReadOnlySpan<byte> Salt => "DistCache.DataProtection.v1"u8;

    public static ushort PeriodAt(DateTimeOffset time) => (ushort)Math.Max(0, (time - DateTimeOffset.UnixEpoch).Ticks / PeriodLength.Ticks);

    public static ushort PeriodOf(Guid keyId)
    {
        Span<byte> bytes = stackalloc byte[IdBytes];
        keyId.TryWriteBytes(bytes, bigEndian: true, out _);
        return BinaryPrimitives.ReadUInt16BigEndian(bytes);
    }

    public static Guid IdOf(byte[] secret, ushort period)
    {
        Span<byte> bytes = stackalloc byte[IdBytes];
        BinaryPrimitives.WriteUInt16BigEndian(bytes, period);
        Derive(secret, "id"u8, period, bytes[sizeof(ushort)..]);
        return new Guid(bytes, bigEndian: true);
    }

    public IAuthenticatedEncryptor CreateEncryptor() => _encryptor;

    private static void Derive(byte[] secret, ReadOnlySpan<byte> label, ushort period, Span<byte> output) =>
        HKDF.DeriveKey(HashAlgorithmName.SHA256, secret, output, Salt, [.. label, (byte)(period >> 8), (byte)period]);
}
