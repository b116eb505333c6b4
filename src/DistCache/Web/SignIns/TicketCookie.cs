using System.Security.Claims;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.Cookies;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace DistCache.Web;

/// <summary>Wraps the cookie manager and the cookie format of a scheme, for what <see cref="ITicketStore"/> cannot express.</summary>
internal sealed class TicketCookie(TicketStore store, ICookieManager cookies, ISecureDataFormat<AuthenticationTicket> format)
    : ICookieManager,
        ISecureDataFormat<AuthenticationTicket>
{
    /// <summary>
    /// An instance without the ticket store must not be able to read the cookie. It would take the cookie for a signed-in user without
    /// claims and without an expiration, even after a sign-out.
    /// </summary>
    private const string Purpose = "DistCache.TicketKey:";

    public string? GetRequestCookie(HttpContext context, string key) => cookies.GetRequestCookie(context, key);

    /// <summary>Replaces the key that the cookie handler has written, if a new sign-in has moved the ticket to a new key.</summary>
    public void AppendResponseCookie(HttpContext context, string key, string? value, CookieOptions options)
    {
        var visit = store.VisitOf(context);
        if (visit is { IsOver: true })
        {
            return;
        }

        if (visit is { Ticket.Key: var newKey, HandlerKey: var oldKey } && newKey != oldKey)
        {
            var bindingId = context.Features.Get<ITlsTokenBindingFeature>()?.GetProvidedTokenBindingId();
            var binding = bindingId is null ? null : Convert.ToBase64String(bindingId);
            if (Unprotect(value, binding) is { Principal.Identity: ClaimsIdentity identity } ticket)
            {
                var claim = identity.Claims.Single(claim => claim.Value == oldKey);
                identity.RemoveClaim(claim);
                identity.AddClaim(new Claim(claim.Type, newKey, claim.ValueType, claim.Issuer));
                value = Protect(ticket, binding);
            }
        }

        cookies.AppendResponseCookie(context, key, value, options);
        if (visit is { SuccessorKey: { } successorKey })
        {
            context.Response.OnStarting(() =>
            {
                // An exception handler clears the headers. Without the new cookie, the user would be signed out when the old ticket ends.
                if (visit.Ticket?.Key == successorKey && !SetsCookie(context.Response, key))
                {
                    cookies.AppendResponseCookie(context, key, value, options);
                }

                return Task.CompletedTask;
            });
        }
    }

    /// <summary>
    /// At a sign-out the cookie handler removes only a ticket that it has found. But the ticket may be on nodes that are cut off, and
    /// would be valid again when they return.
    /// </summary>
    public void DeleteCookie(HttpContext context, string key, CookieOptions options)
    {
        if (store.VisitOf(context) is { IsMissing: true } visit)
        {
            context.Response.OnStarting(() => store.RemoveAsync(visit.HandlerKey));
        }

        cookies.DeleteCookie(context, key, options);
    }

    public string Protect(AuthenticationTicket data) => Protect(data, purpose: null);

    public string Protect(AuthenticationTicket data, string? purpose) => format.Protect(data, Purpose + purpose);

    public AuthenticationTicket? Unprotect(string? protectedText) => Unprotect(protectedText, purpose: null);

    public AuthenticationTicket? Unprotect(string? protectedText, string? purpose) => format.Unprotect(protectedText, Purpose + purpose);

    private static bool SetsCookie(HttpResponse response, string key) =>
        response.Headers.SetCookie.Any(header => header!.StartsWith($"{key}=", StringComparison.Ordinal));
}
