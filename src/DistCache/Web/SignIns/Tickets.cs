using System.Globalization;
using System.Security.Cryptography;
using DistCache.Diagnostics;
using DistCache.Entries;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Logging;

namespace DistCache.Web;

/// <summary>
/// Reads and writes the cache entries of authentication tickets. Only <see cref="AddAsync"/> creates an entry, always under a new key, so
/// a renewal cannot undo a sign-out. No call takes the request's token: a visitor who closes the connection must not cancel a sign-out.
/// <code>
/// key:   "DistCache.Ticket:" | 32 random bytes in hexadecimal
/// value: Protect(the bytes of a StoredTicket), with the key as the last purpose
/// </code>
/// </summary>
internal sealed class Tickets(IDistCache cache, UserStamps stamps, IDataProtector protector, TimeProvider time, ILogger logger)
{
    public static readonly string KeyPrefix = KeySpaces.SignIn.Text;

    private const int KeyBytes = 32;

    /// <summary>In the properties of a successor: the end of its predecessor's grace in Unix milliseconds, a colon, and that key.</summary>
    private const string PredecessorItem = ".DistCache.Predecessor";

    /// <summary>More than the requests that one browser runs at once, each of which can win against a renewal once.</summary>
    private const int MaximumAttempts = 128;

    /// <summary>Limits the reads of a request with a superseded cookie. A ticket with more successors than this has ended.</summary>
    private const int MaximumSuccessors = 64;

    /// <summary>How long a ticket stays valid after its user has signed in again, for requests that lack the new cookie.</summary>
    private static readonly TimeSpan Grace = TimeSpan.FromSeconds(30);

    // A ticket that has expired already is stored all the same, and the cookie handler rejects it.
    private static readonly TimeSpan ShortestLifetime = TimeSpan.FromSeconds(1);

    // For a ticket that never expires.
    private static readonly TimeSpan LongestLifetime = TimeSpan.FromDays(3650);

    private readonly LogThrottle _unreadable = new(TimeSpan.FromMinutes(1), time);
    private readonly LogThrottle _unextended = new(TimeSpan.FromMinutes(1), time);

#pragma warning disable RS0030 // Keys and stamps must be unguessable, and the simulation has no sign-ins.
    public static byte[] NewRandom(int length) => RandomNumberGenerator.GetBytes(length);
#pragma warning restore RS0030

    /// <summary>Stores a ticket under a new key. If it supersedes another ticket, <see cref="SupersedeAsync"/> must follow.</summary>
    public async Task<StoredTicket> AddAsync(string userId, AuthenticationTicket ticket, StoredTicket? predecessor)
    {
        var graceEnd = (time.GetUtcNow() + Grace).ToUnixTimeMilliseconds();
        var link = predecessor is null ? null : string.Create(CultureInfo.InvariantCulture, $"{graceEnd}:{predecessor.Key}");
        ticket.Properties.SetString(PredecessorItem, link);
        var lifetime = LifetimeOf(ticket);
        var stamp = userId.Length > 0 ? await stamps.IssueAsync(userId, lifetime).ConfigureAwait(false) : new byte[UserStamps.StampBytes];
        var key = Convert.ToHexStringLower(NewRandom(KeyBytes));
        var added = new StoredTicket(key, CacheVersion.None, userId, stamp, TicketSerializer.Default.Serialize(ticket));
        var version = await cache.SetAsync(KeyPrefix + key, Protect(added), Expiring(lifetime)).ConfigureAwait(false);
        return added with { Version = version };
    }

    /// <summary>Null if the sign-in is over. Throws if no owner answers, whatever <c>Replication.OnReadFailure</c> says.</summary>
    public async Task<StoredTicket?> FindAsync(string key) =>
        await ReadAsync(key).ConfigureAwait(false) is { } found
        && (found.UserId.Length == 0 || await stamps.IsCurrentAsync(found.UserId, found.Stamp).ConfigureAwait(false))
        && (found.GraceEnd is null || await IsInGraceAsync(found).ConfigureAwait(false))
            ? found
            : null;

    /// <summary>
    /// Replaces a ticket by compare-and-set. Returns the ticket that is stored now, or null if the sign-in is over or superseded.
    /// If a mere extension fails, the ticket stays valid as it is, and the visitor's next request tries again.
    /// </summary>
    public async Task<StoredTicket?> ReplaceAsync(StoredTicket read, AuthenticationTicket ticket)
    {
        try
        {
            return read.GraceEnd is null ? await CompareAndSetAsync(read, ticket).ConfigureAwait(false) : null;
        }
        catch (DistCacheUnavailableException exception) when (IsMereExtension(read, ticket))
        {
            if (_unextended.TryPass())
            {
                Log.TicketNotExtended(logger, exception);
            }

            return read;
        }
    }

    /// <summary>Lets a ticket end after the <see cref="Grace"/>, or earlier with its successor. A further successor adds no time.</summary>
    public async Task SupersedeAsync(StoredTicket read, string successorKey)
    {
        var current = read;
        for (var attempt = 0; current is not null; attempt++)
        {
            // The cookie handler removes a ticket that it finds expired, which would end the successors too.
            var now = time.GetUtcNow();
            var untilExpiry = current.ToTicket().Properties.ExpiresUtc - now - ShortestLifetime;
            var end = current.GraceEnd ?? now + (untilExpiry < Grace ? untilExpiry.Value : Grace);
            if (end <= now || current.Successors.Count == MaximumSuccessors || attempt == MaximumAttempts)
            {
                await EndedEntry.EndAsync(cache, KeyPrefix + read.Key).ConfigureAwait(false);
                return;
            }

            var value = Protect(current with { GraceEnd = end, Successors = [.. current.Successors, successorKey] });
            if (
                await cache.TrySetAsync(KeyPrefix + read.Key, value, current.Version, Expiring(end - now)).ConfigureAwait(false) is not null
            )
            {
                return;
            }

            current = await ReadAsync(read.Key).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Ends a ticket, and all tickets that are linked with it by a grace that still lasts: a late response could give the browser any of
    /// their cookies. The ticket itself is the last to go, so that a failed sign-out can be repeated.
    /// </summary>
    public async Task RemoveAsync(string key)
    {
        if (await ReadAsync(key).ConfigureAwait(false) is { } ticket)
        {
            var oldest = await FindOldestPredecessorAsync(ticket).ConfigureAwait(false);
            var (successors, _) = await WalkSuccessorsAsync(oldest).ConfigureAwait(false);
            foreach (var other in successors.Prepend(oldest.Key).Reverse().Where(other => other != key))
            {
                await EndedEntry.EndAsync(cache, KeyPrefix + other).ConfigureAwait(false);
            }
        }

        await EndedEntry.EndAsync(cache, KeyPrefix + key).ConfigureAwait(false);
    }

    private static DistributedCacheEntryOptions Expiring(TimeSpan lifetime) => new() { AbsoluteExpirationRelativeToNow = lifetime };

    private static bool IsMereExtension(StoredTicket read, AuthenticationTicket ticket)
    {
        var extended = read.ToTicket();
        (extended.Properties.IssuedUtc, extended.Properties.ExpiresUtc) = (ticket.Properties.IssuedUtc, ticket.Properties.ExpiresUtc);
        return TicketSerializer.Default.Serialize(extended).AsSpan().SequenceEqual(TicketSerializer.Default.Serialize(ticket));
    }

    private async Task<StoredTicket?> ReadAsync(string key) =>
        await cache.GetForChangeAsync(KeyPrefix + key).ConfigureAwait(false) is { Value.IsEmpty: false } item ? Unprotect(key, item) : null;

    /// <summary>A superseded ticket needs its successors. So even a sign-out at a node of release 0.3 ends it.</summary>
    private async Task<bool> IsInGraceAsync(StoredTicket superseded) =>
        time.GetUtcNow() < superseded.GraceEnd && (await WalkSuccessorsAsync(superseded).ConfigureAwait(false)).AllExist;

    /// <summary>Follows the predecessors whose grace lasts. It stops so early that a walk from there reaches the ticket again.</summary>
    private async Task<StoredTicket> FindOldestPredecessorAsync(StoredTicket ticket)
    {
        for (var steps = 0; steps < MaximumSuccessors / 2; steps++)
        {
            if (
                ticket.ToTicket().Properties.GetString(PredecessorItem)?.Split(':') is not [var graceEnd, var key]
                || long.Parse(graceEnd, CultureInfo.InvariantCulture) < time.GetUtcNow().ToUnixTimeMilliseconds()
                || await ReadAsync(key).ConfigureAwait(false) is not { } predecessor
                || !predecessor.Successors.Contains(ticket.Key)
            )
            {
                break;
            }

            ticket = predecessor;
        }

        return ticket;
    }

    /// <summary>Lists the successors of a ticket, and then theirs.</summary>
    private async Task<(List<string> Keys, bool AllExist)> WalkSuccessorsAsync(StoredTicket superseded)
    {
        var (keys, allExist) = (superseded.Successors.ToList(), true);
        for (var i = 0; i < keys.Count && i < MaximumSuccessors; i++)
        {
            var successor = await ReadAsync(keys[i]).ConfigureAwait(false);
            allExist &= successor is not null;
            keys.AddRange(successor?.Successors ?? []);
        }

        return (keys, allExist && keys.Count <= MaximumSuccessors);
    }

    private async Task<StoredTicket?> CompareAndSetAsync(StoredTicket read, AuthenticationTicket ticket)
    {
        var lifetime = LifetimeOf(ticket);
        if (read.UserId.Length > 0 && !await stamps.ExtendAsync(read.UserId, read.Stamp, lifetime).ConfigureAwait(false))
        {
            return null;
        }

        var renewed = read with { Content = TicketSerializer.Default.Serialize(ticket) };
        var (value, expected) = (Protect(renewed), read.Version);
        for (var attempt = 0; attempt < MaximumAttempts; attempt++)
        {
            if (await cache.TrySetAsync(KeyPrefix + read.Key, value, expected, Expiring(lifetime)).ConfigureAwait(false) is { } version)
            {
                return renewed with { Version = version };
            }

            // Another request has written the ticket. A mere extension must not replace its claims or tokens with the older ones.
            var current = await FindAsync(read.Key).ConfigureAwait(false);
            if (current is not { GraceEnd: null })
            {
                return null;
            }

            if (IsMereExtension(read, ticket))
            {
                return current;
            }

            expected = current.Version;
        }

        throw new DistCacheUnavailableException(
            $"The sign-in was not renewed: other requests changed it {MaximumAttempts} times meanwhile."
        );
    }

    private TimeSpan LifetimeOf(AuthenticationTicket ticket)
    {
        var left = ticket.Properties.ExpiresUtc - time.GetUtcNow() ?? LongestLifetime;
        return TimeSpan.FromTicks(Math.Clamp(left.Ticks, ShortestLifetime.Ticks, LongestLifetime.Ticks));
    }

    // The key is a purpose, so that someone who can write to the cache cannot copy another user's ticket to their own key.
    private byte[] Protect(StoredTicket ticket) => protector.CreateProtector(ticket.Key).Protect(ticket.ToBytes());

    private StoredTicket? Unprotect(string key, CacheItem item)
    {
        try
        {
            return StoredTicket.Parse(key, item.Version, protector.CreateProtector(key).Unprotect(item.Value.ToArray()));
        }
        catch (CryptographicException exception)
        {
            if (_unreadable.TryPass())
            {
                Log.TicketUnreadable(logger, exception);
            }

            return null;
        }
    }
}
