using DistCache.Diagnostics;
using DistCache.Protocol;
using DistCache.Storage;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>Refuses the options that only cause a warning without <see cref="DistCacheOptions.Strict"/>.</summary>
internal sealed class StrictValidator(IHostEnvironment? environment = null) : IValidateOptions<DistCacheOptions>
{
    public ValidateOptionsResult Validate(string? name, DistCacheOptions options)
    {
        if (!options.Strict)
        {
            return ValidateOptionsResult.Skip;
        }

        var failures = IgnoredSettings.AsFailures(logger => IgnoredSettings.WarnOfOptions(options, logger));
        if (FindOpenPort(options) is { } open)
        {
            failures.Add(open);
        }

        if (options.DiskTier.SizeLimit is > 0 and < SegmentRing.MinimumSizeLimit and var size)
        {
            failures.Add($"DiskTier.SizeLimit is {size} bytes, so the disk tier would stay off. With Strict, it must be at least 8 MiB.");
        }

        return failures.Count == 0 ? ValidateOptionsResult.Success : ValidateOptionsResult.Fail(failures);
    }

    /// <summary>
    /// A loopback port counts as open too, because a proxy beside the process may lead to it. The stages between Off and Required are
    /// allowed: an operator has set them, and the health check says that the change is unfinished.
    /// </summary>
    private string? FindOpenPort(DistCacheOptions options)
    {
        var (cluster, security) = (options.Cluster, new PeerSecurity(options));
        var hasSecret = (cluster.SharedSecret ?? options.Secret) is not null;
        var isGuarded =
            (hasSecret && (cluster.Authentication != SecurityStage.Off || security.Encryption != SecurityStage.Off))
            || (cluster.Tls is { IsOn: true, RequireClientCertificate: true } && security.Certificates != SecurityStage.Off);
        if (
            isGuarded
            || cluster.Listen is not { } listen
            || BuildTool.Name is not null
            || (environment?.IsDevelopment() == true && Isolation.IsLoopback(listen))
        )
        {
            return null;
        }

        var remedy = hasSecret
            ? "Cluster.Authentication is Off; remove that setting."
            : $"Give all instances the same Secret, for example in the environment variable DistCache__Secret. {StrongSecret.MakeOne}";
        return $"Cluster.Listen is \"{SettingText.Quote(listen)}\", and every client that reaches this port could use the cache. "
            + $"With Strict, the port needs a secret or mutual TLS, except on a loopback address in the environment Development. {remedy}";
    }
}
