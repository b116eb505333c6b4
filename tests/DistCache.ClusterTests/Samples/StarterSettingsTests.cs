using System.Text;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace DistCache.ClusterTests;

internal sealed class StarterSettingsTests
{
    /// <summary>Without a process: nothing here may dial the addresses in it.</summary>
    [Test]
    public void Settings_BesideTheSample_AreValidOptionsOfTwoNodes()
    {
        using var json = new MemoryStream(Encoding.UTF8.GetBytes(StarterSample.BlockOf("jsonc", "\"DistCache\"")));
        using var services = new ServiceCollection()
            .AddDistCache(new ConfigurationBuilder().AddJsonStream(json).Build().GetSection("DistCache"))
            .Configure<DistCacheOptions>(static options => options.Secret = DistCacheSecrets.Create())
            .BuildServiceProvider();

        var options = services.GetRequiredService<IOptions<DistCacheOptions>>().Value;

        Assert.That(options.Strict, Is.True);
        Assert.That(options.Memory.SizeLimit, Is.EqualTo(512 << 20));
        Assert.That(options.Cluster.Seeds, Has.Count.EqualTo(2));
    }
}
