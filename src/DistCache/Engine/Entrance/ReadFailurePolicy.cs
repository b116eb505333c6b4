using DistCache.Diagnostics;

namespace DistCache.Engine;

/// <summary>Applies <see cref="ReplicationOptions.OnReadFailure"/> to a read that was not answered: a miss, or an exception.</summary>
internal sealed class ReadFailurePolicy(ReplicationOptions options)
{
    /// <summary>An unanswered read counts as a miss. Never inside a <see cref="CertainRead"/>.</summary>
    public bool CountsAsMiss => options.OnReadFailure == OnReadFailure.Miss && !CertainRead.IsRunning;

    /// <summary>The failure of a read that no owner answered. Counts the read in the metrics.</summary>
    public static DistCacheUnavailableException Unanswered(string reason)
    {
        Metrics.ReadUnanswered();
        return new DistCacheUnavailableException($"The read was not answered: {reason}.");
    }

    /// <summary>Throws the failure of a read, unless there is none or it counts as a miss.</summary>
    public void Apply(DistCacheUnavailableException? failure)
    {
        if (failure is not null && !CountsAsMiss)
        {
            throw failure;
        }
    }
}
