using System.Globalization;

namespace DistCache.ClusterTests;

/// <summary>Environment variables that make a random run longer, or repeat it.</summary>
internal static class RunSettings
{
    public static int Number(string name, int otherwise) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } text ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;

    /// <summary>DISTCACHE_RUN_SEED, or a new seed. It is printed.</summary>
    public static int Seed()
    {
        var seed = Number("DISTCACHE_RUN_SEED", TestContext.CurrentContext.Random.Next());
        TestContext.Out.WriteLine($"DISTCACHE_RUN_SEED={seed}");
        return seed;
    }
}
