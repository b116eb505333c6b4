using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace DistCache.Tests.Hosting;

/// <summary>A LeaveTimeout that the application has set ends a hand-over, and the default does not. So the node must tell them apart.</summary>
internal sealed class LeaveTimeoutTests
{
    [Test]
    public void LeaveTimeout_FromConfiguration_IsSetOnlyIfItHasAKey([Values] bool hasKey, [Values] bool applicationBinds)
    {
        var key = hasKey ? "Cluster:LeaveTimeout" : "Cluster:JoinTimeout";
        var configuration = new ConfigurationBuilder().AddInMemoryCollection([new(key, "00:00:10")]).Build();
        var services = new ServiceCollection();
        _ = applicationBinds ? services.Configure<DistCacheOptions>(configuration).AddDistCache() : services.AddDistCache(configuration);
        using var provider = services.BuildServiceProvider();

        var cluster = provider.GetRequiredService<IOptions<DistCacheOptions>>().Value.Cluster;

        Assert.That(cluster.ExplicitLeaveTimeout, Is.EqualTo(hasKey ? TimeSpan.FromSeconds(10) : null));
    }
}
