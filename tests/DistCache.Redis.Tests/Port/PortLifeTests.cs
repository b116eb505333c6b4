using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.Redis.Tests;

/// <summary>An application whose own libraries use its Redis port.</summary>
internal sealed class PortLifeTests
{
    [Test]
    public async Task Port_FromTheFirstUseOfTheCacheUntilTheServicesHaveStopped_Answers(
        [Values] bool hasPeerPort,
        [Values] bool isServiceFirst
    )
    {
        List<string> answers = [];
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Logging.AddFakeLogging();
        _ = isServiceFirst ? builder.Services.AddHostedService(CreateWorker) : null;
        builder.Services.AddDistCache(options =>
            (options.Cluster.Name, options.Cluster.Listen) = (ClusterNames.OfThisTest, hasPeerPort ? "127.0.0.1:0" : null)
        );
        builder.Services.AddDistCacheRedisPort("127.0.0.1:0");
        _ = isServiceFirst ? null : builder.Services.AddHostedService(CreateWorker);
        using var host = builder.Build();

        await host.Services.GetRequiredService<IDistributedCache>().GetAsync("key");
        await CountAsync(host.Services);
        await host.StartAsync();
        await host.StopAsync();

        Assert.That(answers, Is.EqualTo([":1", ":2", ":3"]));
        Assert.That(host.Services.GetServices<IHostedService>().OfType<RedisPortService>().Single().Port, Is.Zero);

        Worker CreateWorker(IServiceProvider services) => new(() => CountAsync(services));

        async Task CountAsync(IServiceProvider services)
        {
            var line = services.GetFakeLogCollector().GetSnapshot().Single(static record => record.Id.Id == 901);
            var port = int.Parse(line.GetStructuredStateValue("Address")!.Split(':')[1], System.Globalization.CultureInfo.InvariantCulture);
            using var client = await PlainClient.ConnectAsync(port);
            answers.Add(await client.AskAsync("INCR", "count"));
        }
    }

    private sealed class Worker(Func<Task> use) : IHostedService
    {
        public Task StartAsync(CancellationToken cancellationToken) => use();

        public Task StopAsync(CancellationToken cancellationToken) => use();
    }
}
