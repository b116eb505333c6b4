using System.Security.Claims;
using Microsoft.AspNetCore.Authentication;

namespace DistCache.Web;

/// <summary>
/// What tells two people with one id apart, such as user 1 of two tenants. Other claims do not count, because one person's roles and
/// settings change, and a validator must then see the new claims also in the requests that still have the old cookie.
/// </summary>
internal static class PersonMarks
{
    private static readonly string[] IdNames = ["nameidentifier", "sub"];
    private static readonly string[] Names =
    [
        .. IdNames,
        "name",
        "email",
        "emailaddress",
        "upn",
        "oid",
        "tid",
        "iss",
        "idp",
        "org",
        "org_id",
        "orgid",
    ];
    private static readonly string[] PartsOfNames = ["tenant", "organization", "organisation", "company", "realm", "username"];

    public static bool AreEqual(AuthenticationTicket first, AuthenticationTicket second) => Of(first).SetEquals(Of(second));

    /// <summary>Unlike a new sign-in, a renewal may add or drop a mark, as a transformation of claims does.</summary>
    public static bool IsAnyReplaced(AuthenticationTicket before, AuthenticationTicket now)
    {
        var (earlier, later) = (Of(before), Of(now));
        return earlier.Except(later).IntersectBy(later.Except(earlier).Select(static mark => mark.Name), static mark => mark.Name).Any();
    }

    private static HashSet<(string Name, string? Value, string? Issuer)> Of(AuthenticationTicket ticket) =>
        [
            .. from claim in ticket.Principal.Claims
            where IsMark(claim.Type) || claim.Type == claim.Subject?.NameClaimType
            select (claim.Type, claim.Value, IssuerOfId(claim)),
            .. from item in ticket.Properties.Items
            where IsMark(item.Key) && !string.IsNullOrEmpty(item.Value)
            select (item.Key, item.Value, default(string)),
        ];

    private static string? IssuerOfId(Claim claim) => IdNames.Contains(LastPartOf(claim.Type)) ? claim.Issuer : null;

    private static bool IsMark(string name)
    {
        // The type of a claim is often a URL, whose host says nothing about the claim.
        var path = name.Split('/', 4) is [_, "", _, var rest] ? rest : name;
        return Names.Contains(LastPartOf(path)) || PartsOfNames.Any(part => path.Contains(part, StringComparison.OrdinalIgnoreCase));
    }

    private static string LastPartOf(string name) => name[(name.LastIndexOfAny(['/', ':']) + 1)..].ToLowerInvariant();
}
