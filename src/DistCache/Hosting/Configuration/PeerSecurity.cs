using DistCache.Protocol;

namespace DistCache.Hosting;

/// <summary>
/// The secrets and stages that apply between nodes, after the defaults that follow from <see cref="DistCacheOptions.Strict"/> and
/// <see cref="DistCacheOptions.Secret"/>. It also reads invalid options, and leaves out a secret from which nothing can be derived.
/// </summary>
internal sealed class PeerSecurity
{
    public PeerSecurity(DistCacheOptions options)
    {
        var cluster = options.Cluster;
        Secret = cluster.SharedSecret ?? StrongSecret.DerivePeerSecret(options.Secret);
        AcceptedSecrets =
        [
            .. StrongSecret
                .Split(options.AcceptedSecrets)
                .Select(StrongSecret.DerivePeerSecret)
                .Concat(cluster.AcceptedSecrets)
                .OfType<string>()
                .Where(secret => secret.Length > 0 && secret != Secret)
                .Distinct(),
        ];
        Authentication = cluster.Authentication ?? RequiredIf(Secret is not null);
        Certificates = cluster.Tls.Stage ?? RequiredIf(cluster.Tls.IsOn);
        Encryption = cluster.Encryption ?? RequiredIf(options.Strict && Secret is not null && Certificates != SecurityStage.Required);
    }

    /// <summary>The peer secret that this node proves, in the form of <see cref="ClusterOptions.SharedSecret"/>.</summary>
    public string? Secret { get; }

    /// <summary>The other peer secrets that the port accepts.</summary>
    public IReadOnlyList<string> AcceptedSecrets { get; }

    /// <summary>The stage of the proof of the peer secret.</summary>
    public SecurityStage Authentication { get; }

    /// <summary>The stage of TLS with the identity that derives from the peer secret.</summary>
    public SecurityStage Encryption { get; }

    /// <summary>The stage of TLS with certificates.</summary>
    public SecurityStage Certificates { get; }

    private static SecurityStage RequiredIf(bool condition) => condition ? SecurityStage.Required : SecurityStage.Off;
}
