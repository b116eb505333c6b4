using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using OpenTelemetry;
using OpenTelemetry.Metrics;
using OpenTelemetry.Resources;

namespace DistCache.Server.Http;

/// <summary>
/// Serves <c>/metrics</c> with OpenTelemetry's exporter for Prometheus. The exporter starts at the first request, because each cache
/// operation is timed while anything listens to the meter. So a server that nobody scrapes pays nothing.
/// </summary>
internal sealed class MetricsRoute : IDisposable
{
    private const string Path = "/metrics";

    private MeterProvider? _meters;

    public IEndpointConventionBuilder MapTo(IEndpointRouteBuilder routes)
    {
        var exporter = new Lazy<RequestDelegate>(() => Start(routes.CreateApplicationBuilder()));
        return routes.MapGet(Path, context => exporter.Value(context));
    }

    public void Dispose() => _meters?.Dispose();

    private RequestDelegate Start(IApplicationBuilder pipeline)
    {
        if (bool.TryParse(Environment.GetEnvironmentVariable("OTEL_SDK_DISABLED"), out var isDisabled) && isDisabled)
        {
            const string Reason = "OpenTelemetry is off. Remove the variable OTEL_SDK_DISABLED.";
            return Results.Text(Reason, statusCode: StatusCodes.Status503ServiceUnavailable).ExecuteAsync;
        }

        _meters = Sdk.CreateMeterProviderBuilder()
            .ConfigureResource(static resource => resource.AddService("distcache"))
            .AddMeter("DistCache", "System.Runtime")
            .AddPrometheusExporter()
            .Build();
        return pipeline
            .UseOpenTelemetryPrometheusScrapingEndpoint(
                _meters,
                predicate: static _ => true,
                path: null,
                configureBranchedPipeline: null,
                optionsName: null
            )
            .Build();
    }
}
