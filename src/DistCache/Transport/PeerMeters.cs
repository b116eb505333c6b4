using System.Diagnostics.Metrics;

namespace DistCache.Transport;

/// <summary>The HTTP client and server of peers measure themselves under names of their own, not among the application's requests.</summary>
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
