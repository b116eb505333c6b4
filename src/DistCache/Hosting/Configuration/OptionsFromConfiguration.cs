using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Options;

namespace DistCache.Hosting;

/// <summary>
/// Reads the options from a configuration section with the structure of <see cref="DistCacheOptions"/>, and registers the check of its
/// keys.
/// </summary>
internal static class OptionsFromConfiguration
{
    private const string Listen = "Cluster:Listen";
    private const string Seeds = "Cluster:Seeds";

    public static void Add(IServiceCollection services, IConfiguration configuration)
    {
        services.Configure<DistCacheOptions>(configuration);
        services.Configure<DistCacheOptions>(options => ReadTexts(options.Cluster, configuration));
        services.AddSingleton(new ConfiguredSection(configuration));
        services.TryAddEnumerable(ServiceDescriptor.Singleton<IValidateOptions<DistCacheOptions>, ConfigurationKeysValidator>());
    }

    /// <summary>
    /// Reads what the configuration binder ignores: a list that is written as one string, and an address that a later configuration source
    /// sets to null.
    /// </summary>
    private static void ReadTexts(ClusterOptions cluster, IConfiguration configuration)
    {
        if (configuration[Seeds] is { Length: > 0 } seeds)
        {
            cluster.Seeds.Add(seeds);
        }

        var isSet = configuration
            .GetSection("Cluster")
            .GetChildren()
            .Any(child => child.Key.Equals(nameof(cluster.Listen), StringComparison.OrdinalIgnoreCase));
        if (isSet && string.IsNullOrWhiteSpace(configuration[Listen]))
        {
            cluster.Listen = "";
        }
    }
}
