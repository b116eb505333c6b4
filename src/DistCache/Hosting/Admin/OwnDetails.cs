using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Engine;
using DistCache.Protocol;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DistCache.Hosting;

/// <summary>Collects the <see cref="MemberDetails"/> of this node. Settings are listed one by one, so that no secret can slip in.</summary>
internal sealed class OwnDetails(
    DistCacheOptions options,
    ITopology topology,
    Func<IHealthCheck> createCheck,
    Func<string?> findLockProblem
)
{
    public async Task<MemberDetails> ReadAsync()
    {
        var check = createCheck();
        var context = new HealthCheckContext { Registration = new("distcache", check, failureStatus: null, tags: null) };
        var health = await check.CheckHealthAsync(context).ConfigureAwait(false);
        var (security, view) = (new PeerSecurity(options), topology.Current);
        var requiresTls = security.Encryption == SecurityStage.Required || security.Certificates == SecurityStage.Required;

        // TLS from the secret always authenticates the client. TLS with certificates does so only if it asks for the client's certificate.
        var admitsAnyTlsClient = security.Certificates != SecurityStage.Off && !options.Cluster.Tls.RequireClientCertificate;
        return new MemberDetails
        {
            Health = health.Status,
            HealthDescription = health.Description ?? "",
            TableHash = view.SlotMapHash,
            IsExposed =
                options.Cluster.Listen is { } listen
                && !PeerAddressRange.Parse(listen).Addresses.Append(view.Self.Address).All(AdvertisedAddress.IsLoopback),
            RequiresAuthentication = security.Authentication == SecurityStage.Required || (requiresTls && !admitsAnyTlsClient),
            RequiresEncryption = requiresTls,
            UnfinishedChanges = [.. FindUnfinished(security)],
            LockProblem = findLockProblem(),
            Settings = SettingsOfAll(security)
                .Concat(view.Self.IsClient ? [] : SettingsOfServers())
                .ToDictionary(
                    static setting => setting.Name,
                    static setting => Convert.ToString(setting.Value, CultureInfo.InvariantCulture)!
                ),
        };
    }

    private static IEnumerable<string> FindUnfinished(PeerSecurity security) =>
        StagesOf(security)
            .Where(static stage => stage.Value is SecurityStage.Accepted or SecurityStage.Sent)
            .Select(static stage => $"{stage.Name} is {stage.Value}")
            .Concat(security.AcceptedSecrets.Count > 0 ? ["AcceptedSecrets admits a further secret"] : []);

    private static (string Name, object Value)[] StagesOf(PeerSecurity security) =>
        [
            ("Cluster.Authentication", security.Authentication),
            ("Cluster.Encryption", security.Encryption),
            ("Cluster.Tls.Stage", security.Certificates),
        ];

    private (string Name, object Value)[] SettingsOfAll(PeerSecurity security) =>
        [
            ("Strict", options.Strict),
            .. StagesOf(security),
            ("Cluster.Profile", options.Cluster.Profile),
            ("Replication.MajorityLocks", options.HasMajorityLocks),
            ("Replication.Timeout", options.Replication.Timeout),
            ("Replication.WriteAck", options.Replication.WriteAck),
        ];

    private (string Name, object Value)[] SettingsOfServers() =>
        [
            ("Replication.MinimumMembers", options.Replication.MinimumMembers),
            ("Replication.ReplicaCount", options.Replication.ReplicaCount),
            ("Replication.TombstoneLifetime", options.Replication.TombstoneLifetime),
            ("Memory.Eviction", options.Memory.Eviction),
            (
                "Memory.ProtectedPrefixes",
                $"[{string.Join(", ", options.Memory.ProtectedPrefixes.Distinct().Order(StringComparer.Ordinal))}]"
            ),
            ("Memory.ProtectedShare", options.Memory.ProtectedShare),
            ("Persistence.Folder", options.Persistence.Folder is null ? "not set" : "set"),
            ("DiskTier.Folder", options.DiskTier.Folder is null ? "not set" : "set"),
        ];
}

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, RespectNullableAnnotations = true)]
[JsonSerializable(typeof(MemberDetails))]
internal sealed partial class DetailsJson : JsonSerializerContext;
