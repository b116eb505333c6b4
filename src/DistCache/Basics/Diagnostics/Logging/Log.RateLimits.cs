using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 660 on: rate limits.
internal static partial class Log
{
    [LoggerMessage(
        660,
        LogLevel.Warning,
        "The cluster did not decide a rate limit whose leader is {Member}: {Reason}. Until the cluster answers again, this node allows "
            + "1/{Members} of each limit that {Member} leads. Check that the members are running and can reach each other. "
            + "Reported at most once a minute."
    )]
    public static partial void RateLimitUnanswered(ILogger logger, string member, string reason, int members, Exception? exception);

    [LoggerMessage(
        661,
        LogLevel.Warning,
        "The member {Member} runs a release without rate limits, so requests are not counted across the cluster. "
            + "Until all members are upgraded, this node allows 1/{Members} of each limit. Reported at most once a minute."
    )]
    public static partial void RateLimitNotUpgraded(ILogger logger, string member, int members);

    [LoggerMessage(
        662,
        LogLevel.Warning,
        "The member {Member} has no room for another partition of a rate limit. One limit may take up to a tenth of its memory budget. "
            + "This node allows each new partition 1/{Members} of that limit. Raise Memory.SizeLimit, or choose partition keys that "
            + "clients cannot invent. Reported at most once a minute."
    )]
    public static partial void RateLimitMemoryFull(ILogger logger, string member, int members);
}
