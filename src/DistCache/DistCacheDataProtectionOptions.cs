namespace DistCache;

/// <summary>The secrets from which <c>AddDistCacheDataProtection</c> derives the keys of ASP.NET Core Data Protection.</summary>
public sealed class DistCacheDataProtectionOptions
{
    /// <summary>
    /// The secret whose keys protect new cookies and tokens: at least 32 random bytes in Base64, as <c>openssl rand -base64 32</c> prints
    /// them. It must be the same on all instances, and must differ from <c>Cluster.SharedSecret</c>. Whoever knows the secret can read and
    /// forge all cookies. Default: derived from <c>DistCacheOptions.Secret</c>. Only the environment Development may run without both.
    /// </summary>
    public string? Secret { get; set; }

    /// <summary>
    /// Further secrets, whose cookies and tokens are read but never written: the next secret before a rotation, and the previous secret
    /// after a rotation. An accepted secret can still forge cookies, so do not list a secret that has leaked.
    /// </summary>
    public IList<string> AcceptedSecrets { get; } = [];

    /// <summary>What happens with the key ring that the application has kept in a folder, a database or Redis so far.</summary>
    public StoredKeyRing StoredKeyRing { get; set; }

    // The application has called AddDistCacheDataProtection.
    internal bool IsUsed { get; set; }
}

/// <summary>The steps in which an application moves from a stored Data Protection key ring to a secret.</summary>
public enum StoredKeyRing
{
    /// <summary>The application has no stored key ring, or no longer needs it.</summary>
    None,

    /// <summary>The first step. The stored key ring still protects new data, and data that the secret protects can be read.</summary>
    Use,

    /// <summary>The second step. The secret protects new data, and data that the stored key ring protects can be read.</summary>
    Accept,
}
