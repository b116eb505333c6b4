using System.Diagnostics.Metrics;

namespace DistCache.Transport;

/// <summary>
/// Prefixes the meters of the transport's HTTP client and server with "DistCache.", so that peer traffic does not appear in the
/// application's HTTP metrics.
/// </summary>
internal sealed class PeerMeters : IMeterFactory
{
    public Meter Create(MeterOptions options) =>
        new(
            new MeterOptions($"DistCache.{options.Name}")
            {
                Version = options.Version,
                Tags = options.Tags,
                Scope = this,
            }
        );

    public void Dispose() { }
}
