using System.Security.Claims;
using System.Security.Cryptography;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Hosting.Internal;

namespace DistCache.Integrations.Tests;

/// <summary>The services that DistCache decorates stay as applications and other decorators expect them.</summary>
internal sealed class DecorationTests
{
    [Test]
    public async Task Authentication_DecoratedByOthersToo_CallsEachServiceOnce(
        [Values] Container container,
        [Values("own store type", "own type store", "own store type store", "store own store type", "own store type store type")]
            string steps
    ) => await CheckCallsAsync(container, steps);

    [Test]
    public async Task Authentication_DecoratedByScrutor_CallsEachServiceOnce(
        [Values(Container.Microsoft, Container.Autofac)] Container container,
        [Values("own store scrutor", "own scrutor store", "own store scrutor store")] string steps
    ) => await CheckCallsAsync(container, steps);

    [Test]
    public async Task Authentication_OfTheApplication_IsDisposedWithTheRequestAsWithoutTheStore(
        [Values] Container container,
        [Values("own", "factory", "instance", "singleton")] string registration,
        [Values] bool isAsync
    ) =>
        Assert.That(
            await RunRequestAsync(container, $"{registration} store", isAsync),
            Is.EqualTo(await RunRequestAsync(container, registration, isAsync))
        );

    [Test]
    public void DataProtection_OfTheApplication_IsDisposedOnceUnlessItIsAnInstance(
        [Values(Container.Microsoft, Container.Autofac)] Container container,
        [Values] bool isInstance,
        [Values] bool hasSecret
    )
    {
        using var own = new OwnProtection();
        var host = container.Build(services =>
        {
            services.AddSingleton<IHostEnvironment>(new HostingEnvironment { ApplicationName = "shop", EnvironmentName = "Development" });
            _ = isInstance ? services.AddSingleton<IDataProtectionProvider>(own) : services.AddSingleton<IDataProtectionProvider>(_ => own);
            services.AddDistCache(hasSecret ? UseStoredKeys : static _ => { }).AddDistCacheDataProtection();
        });
        using (host)
        {
            var cookie = host.Services.GetDataProtector("cookies").Protect("tea");
            Assert.That(own.CreateProtector("cookies").Unprotect(cookie), Is.EqualTo("tea"));
        }

        Assert.That(own.Disposals, Is.EqualTo(isInstance ? 0 : 1));
    }

    [Test]
    public void KeyManager_ForStoredKeys_IsThatOfTheFramework([Values] Container container)
    {
        using var host = container.Build(static services => services.AddDistCache(UseStoredKeys).AddDistCacheDataProtection());
        Assert.That(host.Services.GetRequiredService<IKeyManager>(), Is.InstanceOf<XmlKeyManager>());
    }

    /// <summary>Without a host, Lamar cannot tell which of a class's constructors it could satisfy.</summary>
    [Test]
    public void KeyManager_InLamarWithoutAHost_IsThatOfTheFramework()
    {
        var services = new ServiceCollection().AddLogging();
        services.AddDistCache(UseStoredKeys).AddDistCacheDataProtection().AddDataProtection().SetApplicationName("shop");
        using var provider = new Lamar.Container(services);
        Assert.That(provider.GetRequiredService<IKeyManager>(), Is.InstanceOf<XmlKeyManager>());
    }

    private static void UseStoredKeys(DistCacheOptions options) =>
        (options.DataProtection.Secret, options.DataProtection.StoredKeyRing) = (
            Convert.ToBase64String(RandomNumberGenerator.GetBytes(32)),
            StoredKeyRing.Use
        );

    private static async Task CheckCallsAsync(Container container, string steps)
    {
        var decorators = steps.Split(' ').Where(static step => step is "type" or "scrutor").Select(static _ => "decorator");
        var lines = await RunRequestAsync(container, steps, isAsync: false);
        Assert.That(lines.TakeWhile(static line => line != "request ends"), Is.EqualTo(decorators.Append("own")));
    }

    private static async Task<string[]> RunRequestAsync(Container container, string steps, bool isAsync)
    {
        var journal = new Journal();
        using var host = container.Build(services =>
        {
            services.AddSingleton(journal).AddAuthenticationCore();
            Array.ForEach(steps.Split(' '), step => Register(services, step, journal));
        });
        var request = host.Services.CreateAsyncScope();
        await request.ServiceProvider.GetRequiredService<IAuthenticationService>().AuthenticateAsync(new DefaultHttpContext(), "scheme");
        journal.Lines.Add("request ends");
        await (isAsync ? request.DisposeAsync().AsTask() : Task.Run(request.Dispose));
        return [.. journal.Lines];
    }

    private static void Register(IServiceCollection services, string step, Journal journal) =>
        _ = step switch
        {
            "own" => services.Replace(ServiceDescriptor.Scoped<IAuthenticationService, Own>()),
            "factory" => services.AddScoped<IAuthenticationService>(_ => new Own(journal)),
            "instance" => services.AddSingleton<IAuthenticationService>(new Own(journal)),
            "singleton" => services.AddSingleton<IAuthenticationService, Own>(),
            "store" => services.AddDistCacheTicketStore($"scheme{services.Count}"),
            "scrutor" => services.Decorate<IAuthenticationService, Decorator>(),
            _ => DecorateByType(services, journal),
        };

    /// <summary>Needs what Finbuckle.MultiTenant 9.2 needs: a single registration, with a type that it can create by itself.</summary>
    private static IServiceCollection DecorateByType(IServiceCollection services, Journal journal)
    {
        var type = services.Single(static service => service.ServiceType == typeof(IAuthenticationService)).ImplementationType!;
        return services.Replace(
            ServiceDescriptor.Scoped<IAuthenticationService>(provider => new Decorator(
                (IAuthenticationService)ActivatorUtilities.CreateInstance(provider, type),
                journal
            ))
        );
    }

    private sealed class Journal
    {
        public List<string> Lines { get; } = [];
    }

    private abstract class Service(string name, Journal journal, IAuthenticationService? inner) : IAuthenticationService
    {
        public Task<AuthenticateResult> AuthenticateAsync(HttpContext context, string? scheme)
        {
            Note(name);
            return inner?.AuthenticateAsync(context, scheme) ?? Task.FromResult(AuthenticateResult.NoResult());
        }

        public Task ChallengeAsync(HttpContext context, string? scheme, AuthenticationProperties? properties) => Task.CompletedTask;

        public Task ForbidAsync(HttpContext context, string? scheme, AuthenticationProperties? properties) => Task.CompletedTask;

        public Task SignInAsync(HttpContext context, string? scheme, ClaimsPrincipal principal, AuthenticationProperties? properties) =>
            Task.CompletedTask;

        public Task SignOutAsync(HttpContext context, string? scheme, AuthenticationProperties? properties) => Task.CompletedTask;

        protected void Note(string line) => journal.Lines.Add(line);
    }

    private sealed class Decorator(IAuthenticationService inner, Journal journal) : Service("decorator", journal, inner);

    private sealed class Own(Journal journal) : Service("own", journal, inner: null), IDisposable, IAsyncDisposable
    {
        /// <summary>A container prefers the longer constructor.</summary>
        public Own()
            : this(new Journal()) { }

        public void Dispose() => Note("disposed");

        public ValueTask DisposeAsync()
        {
            Note("disposed asynchronously");
            return default;
        }
    }

    private sealed class OwnProtection : IDataProtectionProvider, IDisposable
    {
        private readonly EphemeralDataProtectionProvider _keys = new();

        public int Disposals { get; private set; }

        public IDataProtector CreateProtector(string purpose) => _keys.CreateProtector(purpose);

        public void Dispose() => Disposals++;
    }
}
