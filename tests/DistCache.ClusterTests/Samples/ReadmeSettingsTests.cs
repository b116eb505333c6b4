using System.Text;
using DistCache.Hosting;
using Microsoft.Extensions.Configuration;

namespace DistCache.ClusterTests;

internal sealed class ReadmeSettingsTests
{
    /// <summary>Without a process: nothing here may dial the addresses in it.</summary>
    [Test]
    public void Settings_BesideTheSample_AreValidOptionsOfTwoNodes()
    {
        using var json = new MemoryStream(Encoding.UTF8.GetBytes(ReadmeSample.BlockOf("jsonc", "\"DistCache\"")));
        var options = new DistCacheOptions();

        new ConfigurationBuilder()
            .AddJsonStream(json)
            .Build()
            .GetSection("DistCache")
            .Bind(options, binder => binder.ErrorOnUnknownConfiguration = true);

        Assert.That(new DistCacheOptionsValidator().Validate(name: null, options).FailureMessage, Is.Null);
        Assert.That(options.Cluster.Seeds, Has.Count.EqualTo(2));
    }
}
