using DistCache.Engine;
using DistCache.Sources;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DistCache.Hosting;

/// <summary>
/// Fails until the node has joined, and again when it leaves, so that a load balancer sends it no requests. Problems that the node recovers
/// from, or that affect all nodes at once, such as the death of a member, only degrade it. Otherwise a load balancer would take all nodes
/// out of service.
/// </summary>
internal sealed class NodeHealthCheck(
    NodeLife life,
    ITopology topology,
    ClusterHealth cluster,
    OwnHealth own,
    SingletonHealth singletonHealth,
    IEnumerable<ISource> sources
) : IHealthCheck
{
    public async Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default)
    {
        var phase = life.Phase;
        var reading = topology.ReadStatistics();
        var alive = reading.Members.Count(member => member == MemberState.Alive);
        var (status, summary) = Summarize(phase, context.Registration.FailureStatus, alive, reading.ImportingSlots);
        var diskProblem = phase == NodePhase.Leaving ? null : own.DiskProblem;
        var lockProblem = phase == NodePhase.Leaving ? null : own.LockProblem;
        var problems = Join(diskProblem, lockProblem, phase == NodePhase.Unused ? null : own.SecurityProblem);

        // A problem of the disk takes the place of a summary that says that all is well.
        var lead = status == HealthStatus.Healthy && diskProblem is not null ? null : summary;
        var description = Join(lead, problems, DescribePendingWrites(), own.UnevenLoad);
        var hasProblem = problems is not null;
        var data = new Dictionary<string, object>
        {
            ["node"] = reading.Node,
            ["members"] = alive,
            ["slotsToTakeOver"] = reading.ImportingSlots,
        };
        if (life.Caches.Singletons.ToArray() is [_, ..] singletons && phase != NodePhase.Starting)
        {
            var (text, nodes) = await singletonHealth.DescribeAsync(singletons, cancellationToken).ConfigureAwait(false);
            description += text;
            data["singletons"] = nodes;
            hasProblem |= singletons.Any(static runner => runner.Problem is not null);
        }

        status = status == HealthStatus.Healthy && hasProblem ? HealthStatus.Degraded : status;
        return new HealthCheckResult(status, description, exception: null, data);
    }

    /// <summary>Joins the sentences that are not null; null if there are none.</summary>
    public static string? Join(params string?[] sentences) => string.Join(' ', sentences.OfType<string>()) is [_, ..] text ? text : null;

    private (HealthStatus Status, string Summary) Summarize(NodePhase phase, HealthStatus failure, int alive, int importingSlots) =>
        phase switch
        {
            NodePhase.Starting when own.StartProgress is { } progress => (failure, $"The node has not joined yet: it {progress}."),
            NodePhase.Starting => (failure, "The node has not joined yet."),
            NodePhase.PortTaken => (failure, $"The node has not joined yet: {life.PortProblem}"),
            NodePhase.Leaving => (failure, "The node is leaving or has left."),
            NodePhase.Unused => (HealthStatus.Healthy, "No node runs here: the application uses another cache."),
            NodePhase.Replaced => (
                HealthStatus.Degraded,
                "This service provider has no node: a provider with other settings has replaced it."
            ),
            _ when cluster.FindProblem(alive, importingSlots) is { } problem => (HealthStatus.Degraded, problem),
            _ => (HealthStatus.Healthy, $"{alive} members are alive."),
        };

    private string? DescribePendingWrites()
    {
        var waiting = string.Join(
            ", ",
            sources.Where(static source => source.Writer.Count > 0).Select(static source => $"{source.Writer.Count} keys of {source.Name}")
        );
        return waiting.Length == 0 ? null : $"Waiting for the database: {waiting}.";
    }
}
