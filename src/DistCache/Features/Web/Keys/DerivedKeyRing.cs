using System.Collections.Concurrent;
using Microsoft.AspNetCore.DataProtection.AuthenticatedEncryption;
using Microsoft.AspNetCore.DataProtection.KeyManagement.Internal;

namespace DistCache.Web;

/// <summary>
/// The keys of all periods of the application's secrets, derived when they are first needed. The clock only selects the key for new data.
/// This class replaces Data Protection's key ring provider, which reads a finite list of keys once a day.
/// </summary>
/// <param name="secret">The secret that protects new data.</param>
/// <param name="accepted">Further secrets, whose data can be read.</param>
/// <param name="time">The application's clock.</param>
internal sealed class DerivedKeyRing(byte[] secret, IEnumerable<byte[]> accepted, TimeProvider time) : IKeyRingProvider
{
    private readonly byte[][] _secrets = [secret, .. accepted];

    // Only ids that match a secret are added, so invented cookies cannot fill this table.
    private readonly ConcurrentDictionary<Guid, DerivedKey> _keys = new();
    private volatile Snapshot? _current;

    public IKeyRing GetCurrentKeyRing()
    {
        var period = DerivedKey.PeriodAt(time.GetUtcNow());
        return _current is { } current && current.Key.Period == period ? current : _current = new Snapshot(this, KeyOf(period));
    }

    /// <summary>The key that protects new data in a period.</summary>
    public DerivedKey KeyOf(ushort period) => Find(DerivedKey.IdOf(_secrets[0], period))!;

    /// <summary>Finds a key of any secret and any period; null if the id belongs to none of the secrets.</summary>
    public DerivedKey? Find(Guid keyId)
    {
        if (_keys.TryGetValue(keyId, out var known))
        {
            return known;
        }

        var period = DerivedKey.PeriodOf(keyId);
        foreach (var candidate in _secrets)
        {
            if (DerivedKey.IdOf(candidate, period) == keyId)
            {
                return _keys.GetOrAdd(keyId, new DerivedKey(candidate, period));
            }
        }

        return null;
    }

    /// <summary>Data Protection reads the id and the encryptor separately, so both must stay the same when a period ends.</summary>
    private sealed record Snapshot(DerivedKeyRing Ring, DerivedKey Key) : IKeyRing
    {
        public Guid DefaultKeyId => Key.KeyId;

        public IAuthenticatedEncryptor DefaultAuthenticatedEncryptor => Key.CreateEncryptor();

        public IAuthenticatedEncryptor? GetAuthenticatedEncryptorByKeyId(Guid keyId, out bool isRevoked)
        {
            isRevoked = false;
            return Ring.Find(keyId)?.CreateEncryptor();
        }
    }
}
