using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Hosting;

/// <summary>
/// The framework logs each Unhealthy result of a health check as an error, and each Degraded result as a warning. A node reports both in
/// every deployment. This class wraps the framework's logger, and lowers only those lines to Information. A log filter could not do that,
/// because it cannot tell one check from another.
/// </summary>
internal static class ProbeLog
{
    private const string Category = "Microsoft.Extensions.Diagnostics.HealthChecks.DefaultHealthCheckService";

    /// <summary>Compares by reference, so that the same text from another check does not match.</summary>
    private static readonly ConditionalWeakTable<string, object?> Expected = [];

    /// <summary>The framework's class is internal. If it is ever renamed, its log keeps the original levels.</summary>
    [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "The type argument is a class, and all classes share generic code.")]
    public static void Register(IServiceCollection services)
    {
        if (Type.GetType(Category + ", Microsoft.Extensions.Diagnostics.HealthChecks") is { } owner)
        {
            services.TryAddSingleton(typeof(ILogger<>).MakeGenericType(owner), typeof(LoweringLogger<>).MakeGenericType(owner));
        }
    }

    /// <summary>Returns the description for a result that is part of a normal start, rebalancing or stop.</summary>
    public static string MarkAsExpected(string description)
    {
        var marked = new string(description);
        Expected.Add(marked, null);
        return marked;
    }

    private sealed class LoweringLogger<T>(IServiceProvider services) : ILogger<T>
        where T : class
    {
        private readonly ILogger _inner = services.GetService<ILogger<DefaultHealthCheckService>>() ?? (ILogger)NullLogger.Instance;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => _inner.BeginScope(state);

        public bool IsEnabled(LogLevel logLevel) => _inner.IsEnabled(logLevel);

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        )
        {
            var isExpected =
                logLevel > LogLevel.Information
                && state is IEnumerable<KeyValuePair<string, object?>> fields
                && fields.Any(static field => field.Value is string text && Expected.TryGetValue(text, out _));

            // The framework has asked only whether the original level is enabled.
            if (!isExpected || _inner.IsEnabled(LogLevel.Information))
            {
                _inner.Log(isExpected ? LogLevel.Information : logLevel, eventId, state, exception, formatter);
            }
        }
    }
}
