using DistCache.Hybrid;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace DistCache.Hosting;

/// <summary>Gives ASP.NET Core's output cache its store.</summary>
internal static class OutputCacheRegistration
{
    // AddOutputCache adds a store only if there is none.
    public static IServiceCollection Add(IServiceCollection services) =>
        services.AddHttpContextAccessor().RemoveAll<IOutputCacheStore>().AddSingleton<IOutputCacheStore>(static provider =>
        {
            var node = provider.GetRequiredService<NodeLife>().Use();
            return new OutputCacheStore(node.ApplicationCache, node.Hybrid, provider.GetRequiredService<IHttpContextAccessor>());
        });
}
