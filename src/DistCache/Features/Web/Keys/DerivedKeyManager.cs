using Microsoft.AspNetCore.DataProtection.AuthenticatedEncryption;
using Microsoft.AspNetCore.DataProtection.AuthenticatedEncryption.ConfigurationModel;
using Microsoft.AspNetCore.DataProtection.KeyManagement;

namespace DistCache.Web;

/// <summary>
/// The application's <see cref="IKeyManager"/> while a secret protects new data. It always lists a valid key and its successor, so Data
/// Protection never creates or stores a key of its own.
/// </summary>
/// <param name="ring">The derived keys.</param>
/// <param name="stored">The manager of a stored key ring that is still accepted. It decrypts its keys and applies its revocations.</param>
/// <param name="systemTime">The clock by which Data Protection judges the keys, whatever clock the application has registered.</param>
internal sealed class DerivedKeyManager(DerivedKeyRing ring, IKeyManager? stored, TimeProvider systemTime) : IKeyManager
{
    private const string Remedy =
        "because AddDistCacheDataProtection derives the keys from a secret. To replace the keys, set a new DataProtection.Secret. "
        + "To revoke the old keys, leave the old secret out of DataProtection.AcceptedSecrets.";

    public IReadOnlyCollection<IKey> GetAllKeys()
    {
        var period = DerivedKey.PeriodAt(systemTime.GetUtcNow());
        var storedKeys = stored?.GetAllKeys() ?? [];
        return [.. storedKeys.Select(static key => new RetiredKey(key)), ring.KeyOf(period), ring.KeyOf((ushort)(period + 1))];
    }

    public CancellationToken GetCacheExpirationToken() => stored?.GetCacheExpirationToken() ?? CancellationToken.None;

    public IKey CreateNewKey(DateTimeOffset activationDate, DateTimeOffset expirationDate) =>
        throw new NotSupportedException($"A key cannot be created, {Remedy}");

    public void RevokeKey(Guid keyId, string? reason = null)
    {
        if (stored is null || ring.Find(keyId) is not null)
        {
            throw new NotSupportedException($"The key cannot be revoked, {Remedy}");
        }

        stored.RevokeKey(keyId, reason);
    }

    public void RevokeAllKeys(DateTimeOffset revocationDate, string? reason = null) =>
        throw new NotSupportedException($"The keys cannot be revoked, {Remedy}");

    /// <summary>
    /// A stored key that was activated before every derived key. Data Protection asks for a new key whenever the key that was activated
    /// last is revoked or about to expire.
    /// </summary>
    private sealed class RetiredKey(IKey key) : IKey
    {
        public Guid KeyId => key.KeyId;

        public DateTimeOffset CreationDate => key.CreationDate;

        public DateTimeOffset ActivationDate => DateTimeOffset.MinValue;

        public DateTimeOffset ExpirationDate => key.ExpirationDate;

        public bool IsRevoked => key.IsRevoked;

        public IAuthenticatedEncryptorDescriptor Descriptor => key.Descriptor;

        public IAuthenticatedEncryptor? CreateEncryptor() => key.CreateEncryptor();
    }
}
