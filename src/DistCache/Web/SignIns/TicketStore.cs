using System.Security.Claims;
using DistCache.Diagnostics;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.Cookies;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace DistCache.Web;

/// <summary>
/// The ticket store of one cookie scheme. The cookie handler calls <c>RenewAsync</c> both to extend a sign-in and for a new sign-in of a
/// visitor who has a valid cookie. A new sign-in must not keep the key, or whoever has a copy of the old cookie would become the new user
/// (session fixation). So this store tells the two apart, and <see cref="TicketCookie"/> puts the new key into the cookie.
/// </summary>
internal sealed class TicketStore(
    string scheme,
    Tickets tickets,
    Func<ClaimsPrincipal, string?> userIdOf,
    string securityStampType,
    ILogger logger
) : ITicketStore
{
    /// <summary>A random id in the ticket's properties. A renewal carries the id over, and a new sign-in lacks it.</summary>
    private const string SignInIdItem = ".DistCache.SignIn";

    private const int SignInIdBytes = 12;

    private bool _hasReportedMissingId;

    public static string? DefaultUserIdOf(ClaimsPrincipal user) =>
        (user.FindFirst(ClaimTypes.NameIdentifier) ?? user.FindFirst("sub"))?.Value ?? user.Identity?.Name;

    public async Task<string> StoreAsync(AuthenticationTicket ticket) => (await AddAsync(ticket).ConfigureAwait(false)).Key;

    public async Task<string> StoreAsync(AuthenticationTicket ticket, HttpContext httpContext, CancellationToken cancellationToken)
    {
        // The browser's earlier ticket may be on nodes that are cut off, and would be valid again when they return.
        if (VisitOf(httpContext) is { IsMissing: true } earlier)
        {
            await tickets.RemoveAsync(earlier.HandlerKey).ConfigureAwait(false);
        }

        var added = await AddAsync(ticket).ConfigureAwait(false);
        httpContext.Items[this] = new Visit(added.Key) { Ticket = added };
        return added.Key;
    }

    public async Task<AuthenticationTicket?> RetrieveAsync(string key) => (await tickets.FindAsync(key).ConfigureAwait(false))?.ToTicket();

    public async Task<AuthenticationTicket?> RetrieveAsync(string key, HttpContext httpContext, CancellationToken cancellationToken)
    {
        var found = await tickets.FindAsync(key).ConfigureAwait(false);
        httpContext.Items.TryAdd(this, new Visit(key) { Ticket = found, IsMissing = found is null });
        return found?.ToTicket();
    }

    public async Task RenewAsync(string key, AuthenticationTicket ticket)
    {
        if (await tickets.FindAsync(key).ConfigureAwait(false) is not { } found)
        {
            return;
        }

        if (found.UserId != UserIdOf(ticket))
        {
            throw new InvalidOperationException("A ticket cannot be renewed with another user. Call HttpContext.SignInAsync instead.");
        }

        await tickets.ReplaceAsync(found, WithSignInId(ticket, SignInIdOf(found.ToTicket()))).ConfigureAwait(false);
    }

    public async Task RenewAsync(string key, AuthenticationTicket ticket, HttpContext httpContext, CancellationToken cancellationToken)
    {
        if (VisitOf(httpContext) is not { } visit || visit.HandlerKey != key)
        {
            await RenewAsync(key, ticket).ConfigureAwait(false);
            return;
        }

        if (visit.Ticket is { } read)
        {
            var before = read.ToTicket();
            var isContinued = SignInIdOf(ticket) == SignInIdOf(before);
            if (isContinued && read.UserId == UserIdOf(ticket) && !HasNewCredentials(before.Principal, ticket.Principal))
            {
                var renewed = await tickets.ReplaceAsync(read, ticket).ConfigureAwait(false);
                (visit.Ticket, visit.IsOver) = (renewed ?? read, renewed is null);
                return;
            }

            if (isContinued)
            {
                // A sign-in that takes over the properties, as in an impersonation, must not outlive the sign-in that it came from. So the
                // check follows the addition, which would otherwise issue a new stamp just after all sign-ins were ended.
                var added = await AddAsync(ticket).ConfigureAwait(false);
                var isOver = await tickets.FindAsync(read.Key).ConfigureAwait(false) is null;
                await tickets.RemoveAsync(isOver ? added.Key : read.Key).ConfigureAwait(false);
                (visit.Ticket, visit.IsOver) = (isOver ? read : added, isOver);
                return;
            }

            if (read.UserId.Length > 0 && read.UserId == UserIdOf(ticket) && HasSameCredentials(before.Principal, ticket.Principal))
            {
                // The browser sends the old cookie until this response arrives.
                var successor = await AddAsync(ticket, predecessor: read).ConfigureAwait(false);
                await tickets.SupersedeAsync(read, successor.Key).ConfigureAwait(false);
                (visit.Ticket, visit.IsOver, visit.SuccessorKey) = (successor, false, successor.Key);
                return;
            }

            await tickets.RemoveAsync(read.Key).ConfigureAwait(false);
        }

        (visit.Ticket, visit.IsOver) = (await AddAsync(ticket).ConfigureAwait(false), false);
    }

    public Task RemoveAsync(string key) => tickets.RemoveAsync(key);

    public async Task RemoveAsync(string key, HttpContext httpContext, CancellationToken cancellationToken)
    {
        var visit = VisitOf(httpContext) is { } own && own.HandlerKey == key ? own : null;
        await tickets.RemoveAsync(visit?.Ticket?.Key ?? key).ConfigureAwait(false);
        visit?.Ticket = null;
    }

    public Visit? VisitOf(HttpContext context) => context.Items.TryGetValue(this, out var visit) ? (Visit?)visit : null;

    private static string? SignInIdOf(AuthenticationTicket ticket) => ticket.Properties.GetString(SignInIdItem);

    private static AuthenticationTicket WithSignInId(AuthenticationTicket ticket, string? id)
    {
        var properties = ticket.Properties.Clone();
        properties.SetString(SignInIdItem, id);
        return new AuthenticationTicket(ticket.Principal, properties, ticket.AuthenticationScheme);
    }

    /// <summary>
    /// The user has changed their password, which changes Identity's security stamp, or has passed a further check such as a second factor.
    /// A copy of the old cookie must not profit from that.
    /// </summary>
    private bool HasNewCredentials(ClaimsPrincipal before, ClaimsPrincipal now) =>
        now.Claims.Any(claim =>
            (claim.Type is "amr" or "acr" || claim.Type == securityStampType) && !before.HasClaim(claim.Type, claim.Value)
        );

    private bool HasSameCredentials(ClaimsPrincipal before, ClaimsPrincipal now) =>
        !HasNewCredentials(before, now) && !HasNewCredentials(now, before);

    private string UserIdOf(AuthenticationTicket ticket) => userIdOf(ticket.Principal) ?? "";

    private Task<StoredTicket> AddAsync(AuthenticationTicket ticket, StoredTicket? predecessor = null)
    {
        var userId = UserIdOf(ticket);
        if (userId.Length == 0 && !Interlocked.Exchange(ref _hasReportedMissingId, true))
        {
            Log.UserWithoutId(logger, scheme);
        }

        return tickets.AddAsync(userId, WithSignInId(ticket, Convert.ToBase64String(Tickets.NewRandom(SignInIdBytes))), predecessor);
    }

    /// <summary>The sign-in of one request.</summary>
    /// <param name="HandlerKey">The key that the cookie handler knows. After a new sign-in the ticket has another key.</param>
    internal sealed record Visit(string HandlerKey)
    {
        /// <summary>Null if the ticket was not found, or if this request has signed out.</summary>
        public StoredTicket? Ticket { get; set; }

        /// <summary>
        /// Another request has ended the sign-in, and may have given the browser a newer cookie, which this request must not replace.
        /// </summary>
        public bool IsOver { get; set; }

        /// <summary>The key of the latest sign-in of this request that has kept the user and the credentials.</summary>
        public string? SuccessorKey { get; set; }

        /// <summary>The request has a cookie whose ticket was not found.</summary>
        public bool IsMissing { get; init; }
    }
}
