using System.Collections.Concurrent;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane;
using ZiggyCreatures.Caching.Fusion.Serialization.SystemTextJson;

namespace DistCache.Integrations.Tests;

/// <summary>A named FusionCache in one instance of an application. Its entries last longer than any test, and its errors throw.</summary>
internal sealed class FusionInstance : IDisposable
{
    private readonly ServiceProvider _services;

    public FusionInstance(string name, IDistributedCache secondLevel, Action<IFusionCacheBuilder> configure)
    {
        SecondLevel = new FaultyCache(secondLevel);
        var builder = new ServiceCollection()
            .AddFusionCache(name)
            .WithCacheKeyPrefixByCacheName()
            .WithSerializer(new FusionCacheSystemTextJsonSerializer())
            .WithDistributedCache(SecondLevel)
            .WithOptions(static options => (options.AutoRecoveryDelay, options.EnableSyncEventHandlersExecution) = (RecoveryDelay, true))
            .WithDefaultEntryOptions(static entry =>
            {
                (entry.Duration, entry.AllowBackgroundBackplaneOperations) = (TimeSpan.FromHours(1), false);
                (entry.ReThrowBackplaneExceptions, entry.ReThrowDistributedLockerExceptions) = (true, true);
            });
        configure(builder);
        _services = builder.Services.BuildServiceProvider();
        Cache = _services.GetRequiredService<IFusionCacheProvider>().GetCache(name);
        Cache.Events.Backplane.MessageReceived += (_, received) => Received.Enqueue(received.Message);
    }

    public static TimeSpan RecoveryDelay => TimeSpan.FromMilliseconds(200);

    public IFusionCache Cache { get; }

    public FaultyCache SecondLevel { get; }

    public ConcurrentQueue<BackplaneMessage> Received { get; } = [];

    public IEnumerable<BackplaneMessage> ReceivedFrom(FusionInstance sender) =>
        Received.Where(message => message.SourceId == sender.Cache.InstanceId);

    public Task<string?> ReadAsync(string key) => Cache.GetOrDefaultAsync<string>(key).AsTask();

    public Task WaitForAsync(string key, string? value) =>
        Wait.UntilAsync(async () => await ReadAsync(key) == value, $"{key} is {value ?? "absent"}", TimeSpan.FromSeconds(30));

    public void Dispose()
    {
        Cache.Dispose();
        _services.Dispose();
    }
}
