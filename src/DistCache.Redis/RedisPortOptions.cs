using System.Security.Cryptography.X509Certificates;

namespace DistCache;

/// <summary>The Redis port of a node.</summary>
public sealed class RedisPortOptions
{
    /// <summary>
    /// The password that clients send with <c>AUTH</c> or <c>HELLO</c>. Required unless the port is open on loopback only.
    /// </summary>
    public string? Password { get; set; }

    /// <summary>The certificate for TLS; null for plain text.</summary>
    public X509Certificate2? Certificate { get; set; }

    /// <summary>
    /// How many clients may be connected at the same time, at least 1; the default is 10,000. Further connections are closed at once.
    /// </summary>
    public int MaximumConnections { get; set; } = 10_000;

    /// <summary>
    /// The address that cluster-aware clients get for this node, such as <c>10.0.0.5:6379</c>. Unless set, it is the address that the port
    /// listens on, with the host that the node advertises to the others in place of <c>0.0.0.0</c> or <c>[::]</c>.
    /// </summary>
    public string? Advertise { get; set; }

    /// <summary>
    /// A connection that has not authenticated within this time is closed, so that idle connections cannot use up the limit.
    /// </summary>
    internal TimeSpan AuthenticationTimeout { get; set; } = TimeSpan.FromSeconds(10);

    /// <summary>After a wrong password, no other password from the same address is checked for this long.</summary>
    internal TimeSpan DelayAfterWrongPassword { get; set; } = TimeSpan.FromMilliseconds(100);
}
