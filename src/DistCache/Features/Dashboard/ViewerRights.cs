using DistCache.Inspection;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Authorization.Policy;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Dashboard;

/// <summary>What the page offers a viewer.</summary>
internal sealed record Rights(bool MayRemove);

/// <summary>
/// Applies the policies for values and removals. They are evaluated here, and not by the authorization middleware, so that neither
/// <c>AllowAnonymous</c> nor a missing middleware turns them off.
/// </summary>
internal sealed class ViewerRights
{
    private readonly DashboardOptions _options;

    /// <exception cref="InvalidOperationException">A policy does not exist, or has no effect.</exception>
    public ViewerRights(DashboardOptions options, IServiceProvider services)
    {
        if (options is { ShowValues: true, ValuePolicy: not null })
        {
            throw new InvalidOperationException(
                "The dashboard's ValuePolicy has no effect, because ShowValues shows values to every viewer. Remove ShowValues."
            );
        }

        DemandPolicy(nameof(options.ValuePolicy), options.ValuePolicy, services);
        DemandPolicy(nameof(options.RemovalPolicy), options.RemovalPolicy, services);
        _options = options;
    }

    /// <summary>How many bytes of a value this viewer may see.</summary>
    public async Task<int> ShownBytesAsync(HttpContext context) =>
        _options.ShowValues ? FoundEntry.PreviewBytes
        : await MeetsAsync(context, _options.ValuePolicy).ConfigureAwait(false) ? FoundEntry.TextBytes
        : 0;

    public Task<bool> MayRemoveAsync(HttpContext context) => MeetsAsync(context, _options.RemovalPolicy);

    /// <summary>A provider of policies that cannot answer at once is asked only when a request comes.</summary>
    private static void DemandPolicy(string option, string? name, IServiceProvider services)
    {
        if (name is null)
        {
            return;
        }

        using var scope = services.CreateScope();
        var policies = scope.ServiceProvider.GetService<IAuthorizationPolicyProvider>();
        if (policies is null || name.Length == 0 || policies.GetPolicyAsync(name) is { IsCompletedSuccessfully: true, Result: null })
        {
            throw Unknown(option, name);
        }
    }

    private static async Task<bool> MeetsAsync(HttpContext context, string? name)
    {
        if (name is null)
        {
            return false;
        }

        var services = context.RequestServices;
        var policy = await services.GetRequiredService<IAuthorizationPolicyProvider>().GetPolicyAsync(name).ConfigureAwait(false)
            ?? throw Unknown("policy", name);
        var evaluator = services.GetRequiredService<IPolicyEvaluator>();
        var identity = await evaluator.AuthenticateAsync(policy, context).ConfigureAwait(false);
        return (await evaluator.AuthorizeAsync(policy, identity, context, resource: context).ConfigureAwait(false)).Succeeded;
    }

    private static InvalidOperationException Unknown(string option, string name) =>
        new($"The dashboard's {option} is \"{name}\", but no authorization policy has that name. Add the policy with AddAuthorization.");
}
