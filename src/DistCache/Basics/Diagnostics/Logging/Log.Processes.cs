using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 180 on: the first node, and jobs.
internal static partial class Log
{
    [LoggerMessage(
        180,
        LogLevel.Warning,
        "The startup probe passes although this node is alone (Cluster.AllowFirstNode): all other seeds have refused connections for 30 s. "
            + "That is expected in the first deployment and after an outage. If other nodes are running, stop the deployment, and check "
            + "the peer port and the firewall."
    )]
    public static partial void FirstNode(ILogger logger);

    [LoggerMessage(181, LogLevel.Warning, "Cluster.AllowFirstNode has no effect. Call UseDistCacheStartupProbe, or remove the setting.")]
    public static partial void FirstNodeOptionUnused(ILogger logger);

    [LoggerMessage(
        182,
        LogLevel.Warning,
        "This job (Cluster.IsJob) reaches no cluster, so its writes and invalidations have no effect on the application. {Reason} "
            + "If the application is running, check Cluster.Seeds and the secret, and run the job again."
    )]
    public static partial void JobLacksCluster(ILogger logger, string reason);

    [LoggerMessage(
        183,
        LogLevel.Warning,
        "The process exits before node {Node} could {Step}, because {Reason}. To give the node more time, stop the host before the "
            + "process exits."
    )]
    public static partial void ExitGivesUp(ILogger logger, NodeName node, string step, string reason);
}
