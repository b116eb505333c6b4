using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Sources;

/// <summary>The application's functions for a database. Each call gets services of its own scope, as in a request.</summary>
internal sealed record SourceCalls<TKey, TValue>(
    IServiceScopeFactory Scopes,
    Func<IServiceProvider, TKey, CancellationToken, ValueTask<TValue?>> Load,
    Func<IServiceProvider, TKey, TValue, CacheVersion, CancellationToken, ValueTask>? Save,
    Func<IServiceProvider, TKey, CacheVersion, CancellationToken, ValueTask>? Delete
)
    where TValue : class
{
    public async ValueTask<TValue?> RunAsync(Func<IServiceProvider, ValueTask<TValue?>> load)
    {
        var scope = Scopes.CreateAsyncScope();
        await using (scope.ConfigureAwait(false))
        {
            return await load(scope.ServiceProvider).ConfigureAwait(false);
        }
    }

    public async ValueTask RunAsync(Func<IServiceProvider, ValueTask> write)
    {
        var scope = Scopes.CreateAsyncScope();
        await using (scope.ConfigureAwait(false))
        {
            await write(scope.ServiceProvider).ConfigureAwait(false);
        }
    }
}
