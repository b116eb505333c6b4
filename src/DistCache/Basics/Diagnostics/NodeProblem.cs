using System.Text.Json.Serialization;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DistCache;

/// <summary>Something that a node knows to be wrong. The health checks, the dashboard and the tool all show these problems.</summary>
public sealed class NodeProblem
{
    [JsonConstructor]
    internal NodeProblem(string id, HealthStatus health, string text) => (Id, Health, Text) = (id, health, text);

    /// <summary>The kind of problem, such as <c>protected-evicted</c>. A later release may add kinds.</summary>
    public string Id { get; }

    /// <summary>The status that the problem causes. <see cref="HealthStatus.Healthy"/> marks a note, which changes no status.</summary>
    public HealthStatus Health { get; }

    /// <summary>Describes the problem in whole sentences. It contains no key, no value and no secret.</summary>
    public string Text { get; }

    internal bool IsNote => Health == HealthStatus.Healthy;

    // Each of these returns null if there is no text.
    internal static NodeProblem? Unhealthy(string id, string? text) => text is null ? null : new(id, HealthStatus.Unhealthy, text);

    internal static NodeProblem? Degraded(string id, string? text) => text is null ? null : new(id, HealthStatus.Degraded, text);

    internal static NodeProblem? Note(string id, string? text) => text is null ? null : new(id, HealthStatus.Healthy, text);
}
