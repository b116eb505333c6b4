using Autofac.Extensions.DependencyInjection;
using Castle.Windsor.MsDependencyInjection;
using Lamar.Microsoft.DependencyInjection;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Integrations.Tests;

internal enum Container
{
    Microsoft,
    Autofac,
    Lamar,
    Windsor,
}

internal static class ContainerExtensions
{
    public static IHost Build(this Container container, Action<IServiceCollection> add)
    {
        var host = new HostBuilder();
        var builder = container switch
        {
            Container.Autofac => host.UseServiceProviderFactory(new AutofacServiceProviderFactory()),
            Container.Lamar => host.UseLamar(),
            Container.Windsor => host.UseServiceProviderFactory(new WindsorServiceProviderFactory()),
            _ => host.UseDefaultServiceProvider(static options => options.ValidateOnBuild = options.ValidateScopes = true),
        };
        return builder.ConfigureServices(add).Build();
    }
}
