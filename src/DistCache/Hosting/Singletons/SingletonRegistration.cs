using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Hosting;

/// <summary>One call of <c>AddClusterSingleton</c>.</summary>
internal sealed record SingletonRegistration(string Name, Type Type, TimeSpan? Lease, IServiceCollection Services)
{
    public string LockName => $"distcache/singleton/{Name}";

    /// <summary>Call it when all services are registered.</summary>
    /// <exception cref="InvalidOperationException">The service is also an ordinary hosted service.</exception>
    public void ThrowIfAlsoHosted()
    {
        if (
            Services.Any(service =>
                service.ServiceType == typeof(IHostedService) && !service.IsKeyedService && service.ImplementationType == Type
            )
        )
        {
            throw new InvalidOperationException(
                $"{Type} is registered with AddClusterSingleton and with AddHostedService, so it would run on every node. "
                    + "Remove the call of AddHostedService."
            );
        }
    }
}
