using Microsoft.AspNetCore.DataProtection;

namespace DistCache.Web;

/// <summary>
/// Protects data while an application moves from a stored key ring to a secret. Each ring keeps its own protector, because the two may
/// have different application names: without <c>SetApplicationName</c>, the stored ring's name is the path of the content root.
/// </summary>
internal sealed class TwoRingProtector(IDataProtector derived, IDataProtector stored, DerivedKeyRing ring, bool protectsWithStored)
    : IPersistedDataProtector
{
    // Every payload of Data Protection begins with: magic number (4 bytes) | key id (16 bytes).
    private const int KeyIdStart = 4;
    private const int KeyIdBytes = 16;

    public IDataProtector CreateProtector(string purpose) =>
        new TwoRingProtector(derived.CreateProtector(purpose), stored.CreateProtector(purpose), ring, protectsWithStored);

    public byte[] Protect(byte[] plaintext) => (protectsWithStored ? stored : derived).Protect(plaintext);

    public byte[] Unprotect(byte[] protectedData) => (IsDerived(protectedData) ? derived : stored).Unprotect(protectedData);

    public byte[] DangerousUnprotect(byte[] protectedData, bool ignoreRevocationErrors, out bool requiresMigration, out bool wasRevoked)
    {
        var isDerived = IsDerived(protectedData);
        var reader =
            (isDerived ? derived : stored) as IPersistedDataProtector
            ?? throw new NotSupportedException("The application's own IDataProtectionProvider does not support DangerousUnprotect.");
        var plaintext = reader.DangerousUnprotect(protectedData, ignoreRevocationErrors, out requiresMigration, out wasRevoked);
        requiresMigration |= isDerived == protectsWithStored;
        return plaintext;
    }

    private bool IsDerived(byte[] payload)
    {
        ArgumentNullException.ThrowIfNull(payload, "protectedData");
        return payload.Length >= KeyIdStart + KeyIdBytes && ring.Find(new Guid(payload.AsSpan(KeyIdStart, KeyIdBytes))) is not null;
    }

    /// <summary>The root, which has no purpose yet.</summary>
    internal sealed class Provider(
        IDataProtectionProvider derived,
        IDataProtectionProvider stored,
        DerivedKeyRing ring,
        bool protectsWithStored
    ) : IDataProtectionProvider
    {
        public IDataProtector CreateProtector(string purpose) =>
            new TwoRingProtector(derived.CreateProtector(purpose), stored.CreateProtector(purpose), ring, protectsWithStored);
    }
}
