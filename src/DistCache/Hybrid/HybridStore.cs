using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Text;
using DistCache.Diagnostics;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Near;
using DistCache.Protocol;
using DistCache.Storage;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Logging;

namespace DistCache.Hybrid;

/// <summary>What all <see cref="ClusterHybridCache"/>s of a node share: its entries, the removed tags and the clocks.</summary>
/// <param name="plain">The node's cache, for writes that need no condition.</param>
/// <param name="engine">Reads and changes entries.</param>
/// <param name="removed">The removed tags.</param>
/// <param name="clock">The clock of versions.</param>
/// <param name="isReady">Waits until the node has joined; false if it cannot start.</param>
/// <param name="objects">Bounds the objects that the caches keep.</param>
/// <param name="time">The clock of lifetimes, with the system's timers.</param>
/// <param name="hasSystemTime">It is the system's clock, so lifetimes can be measured by timestamps.</param>
/// <param name="maximumKeyBytes">The longest key.</param>
/// <param name="maximumValueBytes">The longest value.</param>
/// <param name="options">How the caches work.</param>
/// <param name="logger">The node's log.</param>
internal sealed class HybridStore(
    IBufferDistributedCache plain,
    CacheEngine engine,
    RemovedTags removed,
    HybridClock clock,
    Func<CancellationToken, ValueTask<bool>> isReady,
    ObjectMemory objects,
    TimeProvider time,
    bool hasSystemTime,
    int maximumKeyBytes,
    int maximumValueBytes,
    HybridOptions options,
    ILogger logger
)
{
    /// <summary>The tag that each object has without being told.</summary>
    public const string Everything = "*";

    private static readonly TimeSpan ReportInterval = TimeSpan.FromMinutes(1);

    private readonly ConcurrentDictionary<Type, LogThrottle> _serializerFailures = new();

    public HybridOptions Options => options;

    public TimeProvider Time => time;

    public bool HasSystemTime => hasSystemTime;

    public ObjectMemory Objects => objects;

    public ILogger Logger => logger;

    public LogThrottle FactoryFailures { get; } = new(ReportInterval, time);

    public LogThrottle BadKeys { get; } = new(ReportInterval, time);

    public LogThrottle LargeObjects { get; } = new(ReportInterval, time);

    public LogThrottle LargeLocalObjects { get; } = new(ReportInterval, time);

    /// <summary>This node, in the claims that it has.</summary>
    public uint Self => engine.Routing.Current.Origin;

    /// <summary>One for each type, so that a type that keeps failing does not hide the others.</summary>
    public LogThrottle SerializerFailuresOf(Type type) =>
        _serializerFailures.GetOrAdd(type, static (_, time) => new(ReportInterval, time), time);

    /// <summary>A moment that is above each one that this node has heard of.</summary>
    public ulong NextMoment() => clock.Next();

    /// <summary>The key in bytes; null if no entry can have it.</summary>
    public byte[]? TryEncode(string key)
    {
        if (string.IsNullOrWhiteSpace(key))
        {
            return null;
        }

        try
        {
            return EntryKey.Encode(key, stackalloc byte[EntryKey.MaximumBytes], maximumKeyBytes).ToArray();
        }
        catch (ArgumentException)
        {
            return null;
        }
    }

    /// <summary>Reads an entry; null if there is none. Not known if no node has answered: the caller goes on without the cluster.</summary>
    public async ValueTask<(bool IsKnown, HybridEntry? Entry)> TryReadAsync(byte[] key, CancellationToken cancellationToken)
    {
        using var operation = Operation.IsObserved ? Operation.Begin(Operation.Get) : null;
        try
        {
            if (!await isReady(cancellationToken).ConfigureAwait(false))
            {
                return (false, null);
            }

            HybridEntry? entry = await engine.Entries.ReadAfterOwnWritesAsync(key, cancellationToken).ConfigureAwait(false) is { } read
                ? HybridEntry.Read(read.Value, read.Version, read.Remaining.Absolute) with
                {
                    Ticket = read.Ticket,
                }
                : null;
            operation?.Found(entry is { HasObject: true });
            return (true, entry);
        }
        catch (Exception) when (!cancellationToken.IsCancellationRequested)
        {
            // The metrics have counted it.
            return (false, null);
        }
    }

    /// <summary>Whether the key was removed since a moment, which the release of a claim does too. False if no node has answered.</summary>
    public async ValueTask<bool> HasRemovalSinceAsync(byte[] key, ulong since, CancellationToken cancellationToken)
    {
        try
        {
            return (await engine.Entries.FindRemovalAsync(key, cancellationToken).ConfigureAwait(false))?.Clock > since;
        }
        catch (Exception) when (!cancellationToken.IsCancellationRequested)
        {
            // As after a read without an answer, the caller goes on without the cluster.
            return false;
        }
    }

    /// <summary>Whether the entry that was read under this ticket still is the present one, as certainly as if it was read again.</summary>
    public bool IsCurrent(in EntryTicket ticket, long now, ref long reportedRound) =>
        engine.Entries.IsCurrent(ticket, now, ref reportedRound);

    /// <summary>Another number after each removal of a tag.</summary>
    public int TagRemovals => removed.RemovalCount;

    /// <summary>Whether one of the tags was removed since a factory started.</summary>
    public bool IsRemoved(ulong startedAt, ReadOnlySpan<byte> tags, ulong everything)
    {
        if (removed.IsEmpty)
        {
            return false;
        }

        for (; tags.Length > 0; tags = tags[sizeof(ulong)..])
        {
            if (removed.IsRemovedSince(BinaryPrimitives.ReadUInt64LittleEndian(tags), startedAt))
            {
                return true;
            }
        }

        return removed.IsRemovedSince(everything, startedAt);
    }

    /// <summary>Whether the node that has the claim still is a member, and has renewed it lately.</summary>
    public bool IsClaimed(in HybridEntry entry, TimeSpan lease)
    {
        var claimant = entry.Claimant;
        return entry.Claim != 0
            && (clock.Current >> HybridClock.CounterBits)
                - Math.Min(clock.Current >> HybridClock.CounterBits, entry.Version.Clock >> HybridClock.CounterBits)
                < lease.TotalMilliseconds
            && engine.Routing.Current.LiveMembers.Any(member => member.Record.Identity.Origin == claimant);
    }

    /// <summary>Stores or removes an entry if the present one has the expected version; default for none.</summary>
    /// <param name="key">The entry's key.</param>
    /// <param name="expected">The version.</param>
    /// <param name="value">The new value; null to remove the entry.</param>
    /// <param name="milliseconds">How long the new entry lives.</param>
    public async ValueTask<ChangeReply> ChangeAsync(byte[] key, EntryVersion expected, ReadOnlyMemory<byte>? value, long milliseconds)
    {
        if (value?.Length > maximumValueBytes)
        {
            if (LargeObjects.TryPass())
            {
                Log.ObjectTooLarge(logger, value.Value.Length, maximumValueBytes);
            }

            return new ChangeReply(ChangeOutcome.TooLarge, 0);
        }

        var condition = expected == default ? ChangeCondition.Nothing : ChangeCondition.Version;
        var request = new CompareAndSetRequest(
            key,
            condition,
            expected,
            value is null,
            KeepsExpiration: false,
            new RemainingTime(milliseconds, 0, 0),
            value ?? default,
            0
        )
        {
            IsExpendable = true,
        };
        var change = engine.Changes.ChangeAsync(request, CancellationToken.None);
        var hasWaited = !change.IsCompleted;
        var reply = await change.ConfigureAwait(false);
        if (hasWaited)
        {
            // This may be the thread that makes the changes of the key, and the caller's code may block it.
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        }

        return reply;
    }

    /// <summary>Repeats an attempt in the background until it returns true, or the time is over.</summary>
    public void Retry(TimeSpan within, Func<Task<bool>> attempt) => engine.Tasks.Retry(nameof(Claim), within, attempt);

    public ValueTask SetAsync(string key, ReadOnlyMemory<byte> value, long milliseconds, CancellationToken cancellationToken)
    {
        // Beyond the calendar it never expires.
        var lifetime = milliseconds < TimeSpan.MaxValue.TotalMilliseconds ? TimeSpan.FromMilliseconds(milliseconds) : TimeSpan.MaxValue;
        return plain.SetAsync(
            key,
            new ReadOnlySequence<byte>(value),
            new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = lifetime },
            cancellationToken
        );
    }

    /// <summary>The same for an object that its caller has in any case.</summary>
    public async ValueTask TrySetAsync(string key, ReadOnlyMemory<byte> value, long milliseconds)
    {
        try
        {
            await SetAsync(key, value, milliseconds, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception)
        {
            // The metrics have counted it.
        }
    }

    public Task RemoveAsync(string key, CancellationToken cancellationToken) => plain.RemoveAsync(key, cancellationToken);

    /// <summary>Makes all objects with the tags stale, on each member that answers.</summary>
    public async Task RemoveTagsAsync(IEnumerable<ulong> tags, CancellationToken cancellationToken)
    {
        await isReady(cancellationToken).ConfigureAwait(false);
        await engine
            .Cleaner.ClearAsync(tags.Select(static tag => new ReadOnlyMemory<byte>(RemovedTags.ToRecord(tag))), cancellationToken)
            .ConfigureAwait(false);
    }

    /// <summary>The number of a tag, which differs between the caches of a node.</summary>
    public static ulong TagOf(string scope, string tag)
    {
        ArgumentNullException.ThrowIfNull(tag);
        var hash = StableHash.Compute(Encoding.UTF8.GetBytes(tag), StableHash.Compute(scope));
        return tag == Everything ? RemovedTags.ToEverything(hash) : RemovedTags.ToTag(hash);
    }

    /// <summary>The numbers of tags as entries store them, and as <see cref="IsRemoved"/> reads them.</summary>
    public static byte[] EncodeTags(string scope, string[] tags)
    {
        var hashes = new byte[tags.Length * sizeof(ulong)];
        for (var i = 0; i < tags.Length; i++)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(hashes.AsSpan(i * sizeof(ulong)), TagOf(scope, tags[i]));
        }

        return hashes;
    }
}
