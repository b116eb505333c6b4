using DistCache.Diagnostics;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.Cookies;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace DistCache.Web;

/// <summary>
/// The ticket store of one cookie scheme. The cookie handler calls <c>RenewAsync</c> both to extend a sign-in and for a new sign-in of a
/// visitor who has a valid cookie. A new sign-in must not keep the key, or whoever has a copy of the old cookie would become the new user
/// (session fixation). So <see cref="LoginChanges"/> tells the two apart, and <see cref="TicketCookie"/> puts the new key into the cookie.
/// </summary>
internal sealed class TicketStore(
    string scheme,
    Logins logins,
    LoginChanges changes,
    TicketCookie cookie,
    Credentials credentials,
    TimeProvider time,
    ILogger logger
) : ITicketStore
{
    private readonly LogThrottle _unmarked = new(TimeSpan.FromMinutes(1), time);

    public async Task<string> StoreAsync(AuthenticationTicket ticket) => (await changes.BeginAsync(ticket).ConfigureAwait(false)).Key;

    public async Task<string> StoreAsync(AuthenticationTicket ticket, HttpContext httpContext, CancellationToken cancellationToken)
    {
        var added = await BeginAsync(Visit.Of(httpContext, logins), ticket).ConfigureAwait(false);
        new Visit(added.Key) { Ticket = added, Seen = added }.AttachTo(httpContext, logins);
        return added.Key;
    }

    public async Task<AuthenticationTicket?> RetrieveAsync(string key) => (await logins.FindAsync(key).ConfigureAwait(false))?.ToTicket();

    public async Task<AuthenticationTicket?> RetrieveAsync(string key, HttpContext httpContext, CancellationToken cancellationToken)
    {
        var earlier = Visit.Of(httpContext, logins);
        if (earlier is not null && earlier.CookieKey != key)
        {
            return await RetrieveAsync(key).ConfigureAwait(false);
        }

        // A second handler must see what this request has stored through the first one.
        var visit = earlier ?? new Visit(key);
        var found = await logins.FindAsync(visit.OwnKey).ConfigureAwait(false);
        if (found is { IsUnused: true, GraceEnd: null } && found.Key == key)
        {
            found = await MarkAsUsedAsync(found).ConfigureAwait(false);
        }

        var successor = found is { Successors: [var next] } ? await logins.FindAsync(next).ConfigureAwait(false) : null;
        var isInherited = successor is not null && cookie.MaySend(visit, successor);
        visit.Ticket = isInherited ? successor : found;
        (visit.Seen, visit.HasTwoHandlers) = (visit.Ticket ?? visit.Seen, earlier is not null);
        visit.AttachTo(httpContext, logins);
        RequestNotes.Of(httpContext);
        if (isInherited)
        {
            cookie.Offer(httpContext, visit);
        }

        return visit.Ticket?.ToTicket();
    }

    public async Task RenewAsync(string key, AuthenticationTicket ticket)
    {
        if (await logins.FindAsync(key).ConfigureAwait(false) is not { } found)
        {
            return;
        }

        if (found.UserId != credentials.UserIdOf(ticket.Principal))
        {
            throw new InvalidOperationException("A ticket cannot be renewed with another user. Call HttpContext.SignInAsync instead.");
        }

        await changes.RenewAsync(found, ticket).ConfigureAwait(false);
    }

    public async Task RenewAsync(string key, AuthenticationTicket ticket, HttpContext httpContext, CancellationToken cancellationToken)
    {
        if (Visit.Of(httpContext, logins) is not { } visit || visit.CookieKey != key)
        {
            await RenewAsync(key, ticket).ConfigureAwait(false);
        }
        else if (visit.Ticket is { } read)
        {
            await changes.StoreAsync(visit, ticket, RequestNotes.Of(httpContext).HasEndedAllOf(read.UserId)).ConfigureAwait(false);
        }
        else if (visit is { HasTwoHandlers: true, Seen: { } seen } && new TicketChanges(seen.ToTicket(), ticket).IsMereExtension)
        {
            // This is the sliding renewal of a handler that does not know that the login has ended.
            visit.Outcome = VisitOutcome.Overtaken;
        }
        else
        {
            var added = await BeginAsync(visit, ticket).ConfigureAwait(false);
            (visit.Outcome, visit.OwnKey, visit.Ticket, visit.Seen) = (VisitOutcome.Written, added.Key, added, added);
        }
    }

    public Task RemoveAsync(string key) => logins.EndAsync(key);

    public async Task RemoveAsync(string key, HttpContext httpContext, CancellationToken cancellationToken)
    {
        if (Visit.Of(httpContext, logins) is not { } visit || visit.CookieKey != key)
        {
            await logins.EndAsync(key).ConfigureAwait(false);
        }
        else if (visit.Ticket is { } read && RequestNotes.Of(httpContext).AuthenticatingScheme == scheme)
        {
            await logins.RejectAsync(read).ConfigureAwait(false);
            (visit.Outcome, visit.Ticket) = (VisitOutcome.Rejected, null);
        }
        else
        {
            await logins.EndAsync(visit.OwnKey).ConfigureAwait(false);
            (visit.Outcome, visit.Ticket) = (VisitOutcome.SignedOut, null);
        }
    }

    private async Task<StoredTicket> BeginAsync(Visit? earlier, AuthenticationTicket ticket)
    {
        // The browser's earlier login may have a newer ticket. Or its ticket is on nodes that are cut off, and would return with them.
        if (earlier is { Ticket: null, Outcome: not VisitOutcome.SignedOut })
        {
            await logins.EndAsync(earlier.OwnKey).ConfigureAwait(false);
        }

        return await changes.BeginAsync(ticket).ConfigureAwait(false);
    }

    private async Task<StoredTicket?> MarkAsUsedAsync(StoredTicket found)
    {
        try
        {
            return await logins.MarkAsUsedAsync(found).ConfigureAwait(false);
        }
        catch (DistCacheUnavailableException exception)
        {
            // The ticket is valid all the same, and the visitor's next request tries again.
            if (_unmarked.TryPass())
            {
                Log.TicketUseNotRecorded(logger, exception);
            }

            return found;
        }
    }
}
