using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 631 and from 710 on: values that were written for another shape of their type.
internal static partial class Log
{
    [LoggerMessage(
        631,
        LogLevel.Information,
        "A cached object was written for another shape of {Type}, so it is loaded again. Reported once for each type."
    )]
    public static partial void ChangedTypeReloaded(ILogger logger, Type type);

    [LoggerMessage(
        632,
        LogLevel.Warning,
        "A value that was written for another shape of {Type} was returned, because this call cannot load it again. Members may have "
            + "default values, and enums may have other meanings. Change the key when the type changes. Reported once for each type."
    )]
    public static partial void ChangedTypeReturned(ILogger logger, Type type);

    [LoggerMessage(
        710,
        LogLevel.Warning,
        "A write-behind value of {Source} is saved without its member {Member}, which {Type} lacks in this build. If the table still has "
            + "that column, write the value again from a build that knows it. Reported at most once a minute."
    )]
    public static partial void PendingMemberUnknown(ILogger logger, string source, string member, Type type);

    [LoggerMessage(
        711,
        LogLevel.Warning,
        "A read of {Source} returned only a part of a write-behind value, because that value does not fit {Type} in this build "
            + "and has not been saved yet. Event 700 says why a save fails. Reported at most once a minute."
    )]
    public static partial void PendingValueReadInPart(ILogger logger, string source, Type type);
}
