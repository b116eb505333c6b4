using DistCache.Entries;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Hosting;

/// <summary>The tenant that a service provider belongs to. <see cref="TenantKeys"/> shows the resulting keys.</summary>
internal sealed record Tenant(string Name)
{
    /// <summary>Stands where the name of a keyed HybridCache or of a source stands.</summary>
    public string Scope => TenantKeys.Mark + Name;

    public string Prefix => $"{Scope}:";

    /// <summary>Null for the host, and for a copy without <c>AddDistCacheTenant</c>.</summary>
    public static Tenant? Of(IServiceProvider provider) => provider.GetService<Tenant>();

    /// <summary>Empty without a tenant.</summary>
    public static string PrefixOf(IServiceProvider provider) => Of(provider)?.Prefix ?? "";

    public string ScopeOf(string? name) => name is null ? Scope : $"{Scope}/{name}";

    public InvalidOperationException Refuse(string feature) =>
        new($"{feature} concerns all tenants, so the container of the tenant \"{Name}\" cannot have it. Use it with the host's services.");
}
