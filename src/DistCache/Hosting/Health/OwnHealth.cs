using DistCache.Engine;
using DistCache.Routing;

namespace DistCache.Hosting;

/// <summary>
/// Describes the state of this node's own parts, for the <see cref="NodeHealthCheck"/>. Each text is null if there is nothing to say.
/// </summary>
internal sealed class OwnHealth(
    NodeContext node,
    RestartPart restart,
    LockPart locks,
    ImbalanceDetector imbalance,
    DistCacheOptions options
)
{
    /// <summary>What a starting node does with its saved files, as the rest of a sentence that begins with "it".</summary>
    public string? StartProgress => restart.WarmStart?.Progress;

    public string? DiskProblem => NodeHealthCheck.Join(PersistenceProblem, node.Store.Tier?.Problem);

    public string? LockProblem => locks.Majority.Describe() is { } voters ? NodeHealthCheck.Join(voters.Problem, voters.Warning) : null;

    public string? SecurityProblem => options.Cluster.Listen is null ? null : new PeerSecurity(options).UnfinishedChange;

    public string? UnevenLoad => imbalance.Problem is { } figures ? $"Uneven load: this node has {figures}." : null;

    private string? PersistenceProblem =>
        restart.DiskLog switch
        {
            { Problem: { } problem } => $"Entries are not written to Persistence.Folder: {problem}.",
            { Stall: { } stall } => $"Changes wait to be written to Persistence.Folder: {stall}.",
            _ => null,
        };
}
