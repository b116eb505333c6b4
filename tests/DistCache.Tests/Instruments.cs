using DistCache.Diagnostics;
using Microsoft.Extensions.Diagnostics.Metrics.Testing;

namespace DistCache.Tests;

/// <summary>Collects the library's instruments. They belong to the process, so a test that collects one must be <see cref="NonParallelizableAttribute"/>.</summary>
internal static class Instruments
{
    public static MetricCollector<long> Collect(string instrument) => new(meterScope: null, Metrics.MeterName, instrument);

    /// <summary>The sum of the measurements that have all these tag values.</summary>
    public static long Sum(this MetricCollector<long> collector, params string[] tagValues) =>
        collector
            .GetMeasurementSnapshot()
            .Where(measurement => tagValues.All(value => measurement.Tags.Values.Any(tag => $"{tag}" == value)))
            .Sum(static measurement => measurement.Value);
}
