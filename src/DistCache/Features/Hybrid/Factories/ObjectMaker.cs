using System.Diagnostics.CodeAnalysis;
using System.Runtime.ExceptionServices;
using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Serialization;

namespace DistCache.Hybrid;

/// <summary>
/// The work of a <see cref="Flight"/>: wait for another node's factory or claim the key, run the factory, and store its object.
/// </summary>
/// <param name="flight">The flight.</param>
/// <param name="request">What the first caller asked for.</param>
/// <param name="factory">The first caller's factory.</param>
/// <param name="firstCaller">The first caller's token.</param>
/// <param name="abandoned">Cancelled when all callers have left.</param>
internal sealed class ObjectMaker<T>(
    Flight flight,
    FactoryRequest<T> request,
    Factory<T> factory,
    CancellationToken firstCaller,
    CancellationToken abandoned
)
{
    private readonly CacheScope _scope = request.Scope;
    private readonly HybridStore _store = request.Scope.Store;

    /// <summary>While a node of release 0.1 is a member there are no claims, and each node stores its own object.</summary>
    private bool _storesWithoutClaim;

    /// <summary>The cluster has failed to answer the read or to take the claim, so the object cannot be stored.</summary>
    private bool _hasClusterFailed;

    /// <param name="held">The current entry.</param>
    /// <param name="isKnown">False if the entry was not read, or if no node has answered.</param>
    public async Task<Made<T>> FindOrMakeAsync(HybridEntry? held, bool isKnown)
    {
        if (!request.Settings.StoresResult)
        {
            // A factory with a context may still allow the write.
            return await MakeAsync(factory.Revise is null ? null : Claim.Borrow(_store, request.EntryKey, held, number: 0), held)
                .ConfigureAwait(false);
        }

        var began = _store.Time.GetTimestamp();
        var readsCluster = request.Settings.ReadsCluster;
        var wait = new ClaimWait(_store.Time, _store.Random);
        while (isKnown && _store.Options.MaximumWait - _store.Time.GetElapsedTime(began) is { Ticks: > 0 } left)
        {
            if (held is { } present && NumberToBorrow(present) is not 0 and var number)
            {
                return await MakeAsync(Claim.Borrow(_store, request.EntryKey, present, number), held).ConfigureAwait(false);
            }

            if (readsCluster && held is { } claimed && _store.IsClaimed(claimed))
            {
                if ((factory.Batch is not null || factory.IsLinked) && wait.IsOvertaken(claimed.Claim))
                {
                    // Such factories may never store an object. All instances would then take turns, for every call.
                    return await MakeAsync(Claim.Borrow(_store, request.EntryKey, claimed, claimed.Claim), held).ConfigureAwait(false);
                }

                factory.Batch?.EndLookup();
                await wait.PauseAsync(left, abandoned).ConfigureAwait(false);
            }
            else if (_store.LeavesOtherShape(typeof(T)) && HasOtherShape(held))
            {
                // Such a factory runs at every read. Taking and releasing a claim would rewrite the stored object twice each time.
                return await MakeAsync(Claim.BorrowUnchanged(_store, request.EntryKey, held.Value), held).ConfigureAwait(false);
            }
            else
            {
                var (claim, outcome) = await TakeClaimAsync(held, HasUnremovedObject(held)).ConfigureAwait(false);
                if (claim is not null || outcome != AtomicOutcome.NotExpected)
                {
                    _storesWithoutClaim = outcome == AtomicOutcome.NotUpgraded;
                    _hasClusterFailed = claim is null && !_storesWithoutClaim;
                    return await MakeAsync(claim, held).ConfigureAwait(false);
                }
            }

            var (before, read) = (_scope.Objects.Peek(request.Key), flight.BeginRead());
            (isKnown, held) = await _store
                .TryReadAsync(request.EntryKey, isRecorded: true, factory.Batch?.Window, abandoned)
                .ConfigureAwait(false);
            if (
                readsCluster
                && held is { } latest
                && _scope.IsFresh(latest)
                && request.Select(latest) is { } found
                && request.TryRead(found, out var value)
            )
            {
                if (request.Settings.WritesLocally)
                {
                    _scope.Objects.KeepRead(request.Key, value, found, request.Settings.LocalLifetime, trustMilliseconds: 0, before);
                }

                return new Made<T>(value, found, FoundByRead: read);
            }
        }

        _hasClusterFailed = !isKnown;
        return await MakeAsync(claim: null, held).ConfigureAwait(false);
    }

    public async Task<Made<T>> RefreshAsync(HybridEntry held)
    {
        var (claim, _) = await TakeClaimAsync(held, keepsObject: true).ConfigureAwait(false);

        // No caller joins a refresh that has no claim.
        return claim is not null ? await MakeAsync(claim, held).ConfigureAwait(false) : new Made<T>(default!, Serialized: null);
    }

    /// <summary>A claim that keeps the old object writes it again, so in a batch it waits for its turn.</summary>
    private async ValueTask<(Claim? Claim, AtomicOutcome Outcome)> TakeClaimAsync(HybridEntry? held, bool keepsObject)
    {
        var (window, bytes) = (factory.Batch?.Window, keepsObject ? held!.Value.Payload.Length : 0);
        using var turn = bytes > window?.UnpacedBytes ? await window.Reads.TakeTurnAsync(bytes).ConfigureAwait(false) : null;
        if (turn is not null)
        {
            abandoned.ThrowIfCancellationRequested();
        }

        var taken = await Claim.TakeAsync(_store, request.EntryKey, held, keepsObject).ConfigureAwait(false);
        turn?.HasSucceeded = taken.Outcome is AtomicOutcome.Changed or AtomicOutcome.NotExpected;
        return taken;
    }

    /// <summary>
    /// The claim or origin that this factory borrows, so that it runs at once beside other factories of the key. 0 if it must wait or take
    /// a claim of its own. It borrows in three cases: its caller must not read the cluster, the claim belongs to a call with other flags
    /// in this process, or the entry is a placeholder.
    /// </summary>
    private ulong NumberToBorrow(in HybridEntry held)
    {
        if (!request.Settings.ReadsCluster)
        {
            return _scope.IsFresh(held) ? held.Origin
                : _store.IsClaimed(held) ? held.Claim
                : 0;
        }

        return IsOfOtherFlags(held) ? held.Claim
            : held.IsPlaceholder && _scope.IsFresh(held) ? held.Origin
            : 0;
    }

    /// <summary>The entry is claimed by a flight of this process whose callers have other flags.</summary>
    private bool IsOfOtherFlags(HybridEntry held) =>
        held.Claim != 0
        && Array.Exists(_scope.Flights.Of(request.Key), other =>
            other.ClaimNumber == held.Claim && other.Flags != flight.Flags && other.HasCallers
        );

    /// <summary>Runs the factory.</summary>
    /// <param name="claim">The claim under which the factory runs and its result is stored; null for none.</param>
    /// <param name="held">The current entry.</param>
    private async Task<Made<T>> MakeAsync(Claim? claim, HybridEntry? held)
    {
        var startedAt = flight.Start(claim);
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(abandoned);
        var renewal = claim is { IsBorrowed: false } ? RenewAsync(claim, stop.Token) : Task.CompletedTask;
        T value;
        Exception? failure = null;
        try
        {
            if (firstCaller.CanBeCanceled)
            {
                // A factory may block before it awaits. On the caller's thread that would keep the caller from noticing its cancellation.
                await _store.Time.Yield();
            }

            using var run = FactoryRun.Begin(flight);
            value = await factory.RunAsync(_store, abandoned).ConfigureAwait(false);
        }
        catch (Exception exception)
        {
            (value, failure) = (default!, exception);
        }

        await _store.Time.CancelAsync(stop).ConfigureAwait(false);
        await renewal.ConfigureAwait(false);
        if (failure is not null)
        {
            return await FallBackAsync(failure, claim, held).ConfigureAwait(false);
        }

        var final = factory.Revise?.Invoke(request) ?? request;
        if (HasOtherShape(held) && TryUseOtherShape(request with { Tags = final.Tags }, value, held.Value, out var stored))
        {
            _store.NoteReload(typeof(T), leavesOtherShape: true);
            await ReleaseAsync(claim, hasFactorySucceeded: true).ConfigureAwait(false);
            var hasRemovedTag = EntryShapes.IsRemovedFor(_scope, final.Tags, held.Value);
            return new Made<T>(stored, Serialized: null, IsOfOtherShape: true, HasRemovedTag: hasRemovedTag);
        }

        return await StoreAsync(final, value, startedAt, claim, held).ConfigureAwait(false);
    }

    /// <summary>
    /// Renews the claim while the factory runs. If all callers leave, other callers need not wait for a factory that ignores its token.
    /// </summary>
    private async Task RenewAsync(Claim claim, CancellationToken stop)
    {
        await claim.RenewAsync(stop).ConfigureAwait(false);
        if (abandoned.IsCancellationRequested)
        {
            await claim.YieldAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Whether the factory runs only because of the stored object's shape, and may be unable to reload that object.</summary>
    private bool HasOtherShape([NotNullWhen(true)] HybridEntry? held) =>
        !flight.IsRefresh && !_scope.IsOfSource && held is { } entry && EntryShapes.HasOtherShape(request, entry);

    /// <summary>
    /// Reads the stored object if the factory's result is empty. That object is not cached for this shape, so a factory that can reload it
    /// still runs. A result that equals the stored object, such as an empty list, counts as reloaded.
    /// </summary>
    private bool TryUseOtherShape(FactoryRequest<T> tagged, T result, in HybridEntry held, [MaybeNullWhen(false)] out T stored)
    {
        stored = default;
        var defaults = TypeShape.Of(request.Serializer)!.Defaults;
        return defaults.IsEmpty(result)
            && EntryShapes.TryReadOtherShape(tagged, held, out stored)
            && !defaults.SerializeAlike(result, stored)
            && _scope.Losses.AdmitsShape(typeof(T), ShapeFit.Other);
    }

    private async Task<Made<T>> StoreAsync(FactoryRequest<T> final, T value, ulong startedAt, Claim? claim, HybridEntry? held)
    {
        var settings = final.Settings;
        var needsBytes = settings.WritesCluster || settings.WritesLocally || !FactoryRequest<T>.IsShared;
        var packed = needsBytes
            ? final.TryPack(value, startedAt, origin: flight.IsRefresh ? held!.Value.Origin : claim?.Number ?? 0)
            : null;
        var isStored = false;
        if (packed is not null && settings is { WritesCluster: true, Lifetime: > 0 })
        {
            // Reuse the current placeholder: a new one would invalidate the objects that other processes keep under it.
            var hasPlaceholder =
                settings.ReadsCluster && packed.Stored.IsPlaceholder && claim is { IsBorrowed: true } && held is { IsPlaceholder: true };
            packed = hasPlaceholder ? packed with { Stored = held!.Value } : JoinOtherShapes(packed, claim, held);
            isStored =
                hasPlaceholder
                || (!packed.IsLeftOut && await TryStoreInTurnAsync(packed.Bytes, packed.Stored.Remaining, claim).ConfigureAwait(false));
        }

        if (!settings.StoresResult && !flight.IsRefresh && claim is { IsBorrowed: false })
        {
            // The factory has kept its result out of the cluster. Removing the entry would invalidate a local-only result.
            await (
                settings is { WritesLocally: true, Lifetime: > 0 }
                    ? claim.YieldAsync()
                    : ReleaseUnusedAsync(claim, held, isOutdated: factory.IsLinked)
            ).ConfigureAwait(false);
        }
        else if (!isStored)
        {
            // Release the claim, if it is still held, so that other nodes need not wait for its lease to end.
            await ReleaseAsync(claim, packed is { IsLeftOut: true }).ConfigureAwait(false);
        }

        if (packed is not null && _hasClusterFailed && _scope.Settings.IgnoresFailedWrites)
        {
            _store.ReportIgnoredWrite(exception: null);
            final = final.AsLocalOnly();
        }

        // A caller that does not read the cluster keeps its object locally even if a concurrent factory prevented storing it.
        if (packed is not null && (isStored || packed.IsLeftOut || !final.Settings.WritesCluster || !settings.ReadsCluster))
        {
            flight.Keep(final, value, packed);
        }

        var hasRemovedTag = final.Tags.Length > request.Tags.Length && _store.IsRemoved(startedAt, final.Tags.Span, _scope.Everything);
        return new Made<T>(value, packed?.Serialized, IsRefused: packed is { Serialized: null }, HasRemovedTag: hasRemovedTag);
    }

    /// <summary>
    /// Keeps the fresh objects that this caller could not use. A factory that is meant to replace a fresh object keeps none.
    /// </summary>
    private PackedObject JoinOtherShapes(PackedObject packed, Claim? claim, HybridEntry? held)
    {
        if (flight.IsRefresh || held is not { } old)
        {
            return packed;
        }

        old = old.Remaining == Expiration.Never ? old : old with { Remaining = old.Remaining - (claim?.Passed ?? 0) };
        if (EntryShapes.HasOtherShape(request, old))
        {
            packed = EntryShapes.Join(request, old, packed, hasClaim: claim is not null);
            _store.NoteReload(typeof(T), packed.IsLeftOut);
        }

        return packed;
    }

    /// <summary>The large objects of a batch take turns. Their claims are renewed meanwhile.</summary>
    private async ValueTask<bool> TryStoreInTurnAsync(ReadOnlyMemory<byte> bytes, long milliseconds, Claim? claim)
    {
        if (factory.Batch?.Window is not { } window || bytes.Length <= window.UnpacedBytes)
        {
            return await TryStoreAsync(bytes, milliseconds, claim).ConfigureAwait(false);
        }

        using var stop = new CancellationTokenSource();
        var renewal = claim is { IsBorrowed: false } ? claim.RenewAsync(stop.Token) : Task.CompletedTask;
        using var turn = await window.Writes.TakeTurnAsync(bytes.Length).ConfigureAwait(false);
        await _store.Time.CancelAsync(stop).ConfigureAwait(false);
        await renewal.ConfigureAwait(false);
        return turn.HasSucceeded = await TryStoreAsync(bytes, milliseconds, claim).ConfigureAwait(false);
    }

    private async ValueTask<bool> TryStoreAsync(ReadOnlyMemory<byte> bytes, long milliseconds, Claim? claim)
    {
        if (claim is not null)
        {
            return (!claim.IsBorrowed || !flight.IsOutdated) && await claim.StoreAsync(bytes, milliseconds).ConfigureAwait(false);
        }

        if (!_storesWithoutClaim || flight.IsOutdated)
        {
            return false;
        }

        await _store.TrySetAsync(request.Name, bytes, milliseconds).ConfigureAwait(false);
        return true;
    }

    private async Task<Made<T>> FallBackAsync(Exception failure, Claim? claim, HybridEntry? held)
    {
        if (failure is NotLoadedException notLoaded)
        {
            await ReleaseUnusedAsync(claim, held, isOutdated: notLoaded.IsMissing).ConfigureAwait(false);
            ExceptionDispatchInfo.Throw(failure);
        }

        await ReleaseAsync(claim).ConfigureAwait(false);
        var mayFallBack = request.Settings.ReadsCluster && !abandoned.IsCancellationRequested && HasUnremovedObject(held);
        if (!mayFallBack || request.Select(held!.Value) is not { } stale || !request.TryRead(stale, out var old))
        {
            ExceptionDispatchInfo.Throw(failure);
            return null!;
        }

        if (_store.FactoryFailures.TryPass())
        {
            Log.FactoryFailed(_store.Logger, failure);
        }

        return new Made<T>(old, stale);
    }

    /// <summary>Releases a claim whose factory has neither failed nor stored. An outdated object must not return as a fallback.</summary>
    private Task ReleaseUnusedAsync(Claim? claim, HybridEntry? held, bool isOutdated) =>
        isOutdated && claim is { IsBorrowed: false } && !HasOtherShape(held)
            ? claim.DiscardAsync()
            : ReleaseAsync(claim, hasFactorySucceeded: true);

    private static Task ReleaseAsync(Claim? claim, bool hasFactorySucceeded = false) =>
        claim is { IsBorrowed: false } ? claim.ReleaseAsync(hasFactorySucceeded) : Task.CompletedTask;

    /// <summary>Whether the entry has an object to fall back on: the object may be expired, but none of its tags was removed.</summary>
    private bool HasUnremovedObject(HybridEntry? held) =>
        held is { HasObject: true } old && !_store.IsRemoved(old.StartedAt, old.Tags.Span, _scope.Everything);
}
