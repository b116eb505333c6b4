using DistCache.Sources;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Hosting;

/// <summary>A source that the application has added. Its name is the first part of its keys on all nodes.</summary>
internal sealed record SourceRegistration(string Name, Type Cache)
{
    private const int ShortestSaveMilliseconds = 100;
    private const int LongestSaveMinutes = 30;

    /// <exception cref="ArgumentException">The name or an option is wrong, or there is such a source already.</exception>
    public static void Add<TKey, TValue>(
        IServiceCollection services,
        string name,
        Func<IServiceProvider, TKey, CancellationToken, ValueTask<TValue?>> load,
        Func<IServiceProvider, TKey, TValue, CacheVersion, CancellationToken, ValueTask>? save,
        Func<IServiceProvider, TKey, CacheVersion, CancellationToken, ValueTask>? delete,
        SourceOptions options)
        where TKey : notnull, ISpanParsable<TKey>
        where TValue : class
    {
        Validate(options);
        if (name.Contains(SourceRecord.EndOfName, StringComparison.Ordinal))
        {
            throw new ArgumentException($"The name \"{name}\" contains a colon, which ends it in the keys.", nameof(name));
        }

        foreach (var other in services.Select(static service => service.IsKeyedService ? null : service.ImplementationInstance).OfType<SourceRegistration>())
        {
            if (other.Name == name || other.Cache == typeof(SourcedCache<TKey, TValue>))
            {
                throw new ArgumentException($"There is a source with the name \"{other.Name}\" and the type {other.Cache} already. Each needs a name and a type of its own.", nameof(name));
            }
        }

        services.AddSingleton(new SourceRegistration(name, typeof(SourcedCache<TKey, TValue>)));
        services.AddSingleton(provider => Create(provider, name, new SourceCalls<TKey, TValue>(provider.GetRequiredService<IServiceScopeFactory>(), load, save, delete), options));
        services.AddSingleton<ISource>(static provider => provider.GetRequiredService<SourcedCache<TKey, TValue>>());
    }

    private static SourcedCache<TKey, TValue> Create<TKey, TValue>(IServiceProvider provider, string name, SourceCalls<TKey, TValue> calls, SourceOptions options)
        where TKey : notnull, ISpanParsable<TKey>
        where TValue : class
    {
        var node = provider.GetRequiredService<NodeLife>().Use();
        var records = node.Items.RecordsWithPrefix($"{name}{SourceRecord.EndOfName}");
        var cache = new SourcedCache<TKey, TValue>(
            name,
            HybridRegistration.CreateForSource(provider, name, new HashSet<string>()),
            HybridRegistration.SerializersOf(provider).Get<TValue>(),
            calls,
            options,
            (save, forget) => new SourceWriter(
                name, records, records.IsAbsentAsync, save, forget, () => node.AbandonedWrites.Self, options, TimeProvider.System, node.Logger));
        node.Sources.Enqueue(cache);
        return cache;
    }

    private static void Validate(SourceOptions options)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(options.Expiration, TimeSpan.FromMilliseconds(1), nameof(SourceOptions.Expiration));
        ArgumentOutOfRangeException.ThrowIfLessThan(options.SaveTimeout, TimeSpan.FromMilliseconds(ShortestSaveMilliseconds), nameof(SourceOptions.SaveTimeout));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(options.SaveTimeout, TimeSpan.FromMinutes(LongestSaveMinutes), nameof(SourceOptions.SaveTimeout));
        ArgumentOutOfRangeException.ThrowIfNegative(options.MaximumPending, nameof(SourceOptions.MaximumPending));
        if (!Enum.IsDefined(options.Write))
        {
            throw new ArgumentOutOfRangeException(nameof(SourceOptions.Write), options.Write, "Use Through, Around or Behind.");
        }
    }
}
