using DistCache.Diagnostics;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>
/// Detects that a later call of <c>AddDistCache</c> replaces the cluster name or listen address set by an earlier call. Both calls
/// configure the same node, so a library or a copied line could move the application to another cluster unnoticed. The state is kept in the
/// options, because each service provider creates its own options.
/// </summary>
internal static class ReplacedOptions
{
    private static readonly ClusterOptions Defaults = new();

    /// <summary>Registers what one call of <c>AddDistCache</c> configures.</summary>
    public static void Watch(IServiceCollection services, Action configure)
    {
        services.Configure<DistCacheOptions>(static options => options.BeforeCall = (options.Cluster.Name, options.Cluster.Listen));
        configure();
        services.Configure<DistCacheOptions>(static options =>
        {
            var (name, listen) = options.BeforeCall;
            Compare(options, "Cluster.Name", name, options.Cluster.Name, Defaults.Name);
            Compare(options, "Cluster.Listen", listen, options.Cluster.Listen, Defaults.Listen);
        });
    }

    /// <summary>Logs one warning with all values that were replaced.</summary>
    public static void Warn(DistCacheOptions options, ILogger logger)
    {
        if (options.Replaced.Count > 0)
        {
            Log.OptionsReplaced(logger, string.Join(", ", options.Replaced));
        }
    }

    private static void Compare(DistCacheOptions options, string property, string? earlier, string? later, string? byDefault)
    {
        if (earlier != later && earlier != byDefault)
        {
            options.Replaced.Add($"{property} \"{earlier}\" by \"{later}\"");
        }
    }
}
