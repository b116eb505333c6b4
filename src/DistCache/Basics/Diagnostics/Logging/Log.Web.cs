using Microsoft.Extensions.Logging;

namespace DistCache.Diagnostics;

// The events from 670 on: Data Protection keys, sessions and sign-ins.
internal static partial class Log
{
    [LoggerMessage(
        670,
        LogLevel.Warning,
        "The member {Member} has a DataProtection.Secret that this instance does not accept, so this instance cannot read the cookies "
            + "and tokens of that secret. Give all instances the same secret. Before a rotation, add the new secret to "
            + "DataProtection.AcceptedSecrets on all instances."
    )]
    public static partial void SecretDiffers(ILogger logger, string member);

    [LoggerMessage(
        671,
        LogLevel.Warning,
        "The member {Member} has another Data Protection application name than this instance (\"{ApplicationName}\"), so neither can "
            + "read the other's cookies and tokens. Call SetApplicationName with the same name on both. "
            + "If they are different applications, give each its own DataProtection.Secret."
    )]
    public static partial void ApplicationNameDiffers(ILogger logger, string member, string applicationName);

    [LoggerMessage(
        672,
        LogLevel.Warning,
        "The member {Member} protects cookies and tokens with a stored key ring, which this instance does not read. "
            + "Set DataProtection.StoredKeyRing to Accept on this instance."
    )]
    public static partial void StoredRingMissing(ILogger logger, string member);

    [LoggerMessage(673, LogLevel.Warning, "{Setting} has no effect, because {Reason}.")]
    public static partial void WebSettingUnused(ILogger logger, string setting, string reason);

    [LoggerMessage(
        674,
        LogLevel.Information,
        "Neither Secret nor DataProtection.Secret is set, so ASP.NET Core manages the Data Protection keys itself. "
            + "Outside the environment Development, the application needs the secret to start."
    )]
    public static partial void NoSecret(ILogger logger);

    [LoggerMessage(
        680,
        LogLevel.Warning,
        "A session was not saved at the end of a request that had failed, or its idle time-out was not restarted. "
            + "Check that the members are running and can reach each other. Reported at most once a minute."
    )]
    public static partial void SessionNotSaved(ILogger logger, Exception exception);

    [LoggerMessage(
        681,
        LogLevel.Warning,
        "A second session middleware runs after UseDistCacheSession, and replaces its session. Remove the call of UseSession. "
            + "Reported once."
    )]
    public static partial void SecondSessionMiddleware(ILogger logger);

    [LoggerMessage(
        682,
        LogLevel.Warning,
        "Replication.OnWriteFailure is Ignore, and the application has decorated or replaced IDistributedCache. A failed write of a "
            + "session may therefore look like a success. Set Replication.OnWriteFailure to Throw."
    )]
    public static partial void SessionWritesIgnored(ILogger logger);

    [LoggerMessage(683, LogLevel.Debug, "A request stored no values, because another request cleared its session after it had read it.")]
    public static partial void SessionChangesDropped(ILogger logger);

    [LoggerMessage(
        684,
        LogLevel.Information,
        "SignInAsync with the scheme {Scheme} has set no cookie, because the sign-in that its request came with has ended or has got new "
            + "credentials meanwhile. To sign the user in regardless, call SignOutAsync first."
    )]
    public static partial void SignInOvertaken(ILogger logger, string scheme);

    [LoggerMessage(
        685,
        LogLevel.Warning,
        "A stored authentication ticket cannot be decrypted, so its visitor is not signed in. "
            + "Check that all instances accept the same Data Protection keys. Reported at most once a minute."
    )]
    public static partial void TicketUnreadable(ILogger logger, Exception exception);

    [LoggerMessage(
        686,
        LogLevel.Warning,
        "A user without an id has signed in with the scheme {Scheme}, so DistCacheSignIns.EndAllAsync cannot end that sign-in. "
            + "Add the claim NameIdentifier, or pass userIdOf to AddDistCacheTicketStore. Reported once for each scheme."
    )]
    public static partial void UserWithoutId(ILogger logger, string scheme);

    [LoggerMessage(
        687,
        LogLevel.Warning,
        "A sign-in was not extended, because the cluster did not take the write. It stays valid until it expires, and the visitor's next "
            + "request tries again. Check that the members are running and can reach each other. Reported at most once a minute."
    )]
    public static partial void TicketNotExtended(ILogger logger, Exception exception);

    [LoggerMessage(
        688,
        LogLevel.Warning,
        "The first use of a new sign-in cookie was not recorded, because the cluster did not take the write. For up to 30 s, a copy of "
            + "the previous cookie can still get the new one. Check that the members are running and can reach each other. "
            + "Reported at most once a minute."
    )]
    public static partial void TicketUseNotRecorded(ILogger logger, Exception exception);

    [LoggerMessage(
        689,
        LogLevel.Warning,
        "A user has signed in again, but the cluster did not take the write that names the new ticket. After 30 s, a sign-out with an "
            + "older cookie will not end it. Check that the members are running and can reach each other. Reported at most once a minute."
    )]
    public static partial void LatestKeyNotRecorded(ILogger logger, Exception exception);
}
