using System.Collections.Concurrent;
using Autofac;
using Autofac.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.Integrations.Tests;

/// <summary>DistCache wraps the logger of the framework's health checks. The application's own logger must still get their lines.</summary>
internal sealed class OwnLoggerTests
{
    private const string Category = "Microsoft.Extensions.Diagnostics.HealthChecks.DefaultHealthCheckService";

    [Test]
    public async Task OpenGenericLogger_GetsTheErrorOfItsCheck_AndTheLoweredLineOfTheNode(
        [Values] Container container,
        [Values] bool isFirst
    )
    {
        using var host = container.Build(services =>
            Add(services, ServiceDescriptor.Singleton(typeof(ILogger<>), typeof(OwnLogger<>)), isFirst)
        );

        Assert.That(await ProbeAsync(host, "own"), Is.EqualTo([(Category, LogLevel.Error)]));
        Assert.That(await ProbeAsync(host, "distcache-ready"), Is.EqualTo([(Category, LogLevel.Information)]));
    }

    [Test]
    public async Task ClosedLogger_GetsTheErrorOfItsCheck([Values] Container container, [Values] bool isFirst)
    {
        var owner = typeof(HealthCheckService).Assembly.GetType(Category, throwOnError: true)!;
        var logger = ServiceDescriptor.Singleton(typeof(ILogger<>).MakeGenericType(owner), typeof(OwnLogger<>).MakeGenericType(owner));
        using var host = container.Build(services => Add(services, logger, isFirst));

        Assert.That(await ProbeAsync(host, "own"), Is.EqualTo([(Category, LogLevel.Error)]));
    }

    [Test]
    public async Task Logger_ThatOnlyAutofacKnows_GetsTheErrorOfItsCheck()
    {
        using var host = new HostBuilder()
            .UseServiceProviderFactory(new AutofacServiceProviderFactory())
            .ConfigureServices(AddChecks)
            .ConfigureContainer<ContainerBuilder>(static builder => builder.RegisterGeneric(typeof(OwnLogger<>)).As(typeof(ILogger<>)))
            .Build();

        Assert.That(await ProbeAsync(host, "own"), Is.EqualTo([(Category, LogLevel.Error)]));
    }

    [Test]
    public async Task Logger_ThatHasDisabledInformation_DoesNotGetTheLoweredLine()
    {
        using var host = Container.Microsoft.Build(static services =>
            AddChecks(services.AddSingleton(typeof(ILogger<>), typeof(OwnLogger<>)))
        );
        host.Services.GetRequiredService<Lines>().Minimum = LogLevel.Warning;

        Assert.That(await ProbeAsync(host, "distcache-ready"), Is.Empty);
    }

    private static void Add(IServiceCollection services, ServiceDescriptor logger, bool isFirst)
    {
        AddChecks(isFirst ? services.Add([logger]) : services);
        services.Add(isFirst ? [] : [logger]);
    }

    private static void AddChecks(IServiceCollection services) =>
        services
            .AddSingleton(new Lines())
            .AddDistCache(static options => (options.Cluster.Listen, options.Cluster.ReadinessCheck) = ("127.0.0.1:0", true))
            .AddHealthChecks()
            .AddCheck("own", static () => HealthCheckResult.Unhealthy());

    private static async Task<(string?, LogLevel)[]> ProbeAsync(IHost host, string name)
    {
        var lines = host.Services.GetRequiredService<Lines>();
        lines.Clear();
        var report = await host.Services.GetRequiredService<HealthCheckService>().CheckHealthAsync(check => check.Name == name);
        Assert.That(report.Status, Is.EqualTo(HealthStatus.Unhealthy));
        return [.. lines];
    }

    public sealed class Lines : ConcurrentQueue<(string? Category, LogLevel Level)>
    {
        public LogLevel Minimum { get; set; } = LogLevel.Information;
    }

    /// <summary>Leaves it to its callers to ask <see cref="IsEnabled"/>, as the framework's generated methods do.</summary>
    public sealed class OwnLogger<T>(Lines lines) : ILogger<T>
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= lines.Minimum;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        ) => lines.Enqueue((typeof(T).FullName, logLevel));
    }
}
