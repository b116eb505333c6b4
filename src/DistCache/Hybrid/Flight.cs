using System.Runtime.ExceptionServices;
using DistCache.Diagnostics;
using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>The making of one object, which all callers on this node wait for that ask for it meanwhile.</summary>
/// <param name="store">The entries.</param>
internal abstract class Flight(HybridStore store)
{
    private ulong _claim;

    public HybridStore Store { get; } = store;

    /// <summary>The entry's key.</summary>
    public abstract string Name { get; }

    /// <summary>The number of the claim that this node has; 0 for none.</summary>
    public ulong ClaimNumber
    {
        get => Volatile.Read(ref _claim);
        protected set => Volatile.Write(ref _claim, value);
    }

    /// <summary>The key was set or removed, or one of its tags, since the factory started: the next caller needs a newer object.</summary>
    public abstract bool IsOutdated { get; }

    /// <summary>The object is made again while callers get the old one. If another node does that already, this one need not.</summary>
    public bool IsRefresh { get; init; }

    /// <summary>A caller on this node has set or removed the key.</summary>
    public bool IsOverwritten { get; set; }
}

/// <inheritdoc/>
/// <param name="demand">What the first caller asked for.</param>
internal sealed class Flight<T>(Demand<T> demand) : Flight(demand.Store)
{
    private static readonly TimeSpan FirstPoll = TimeSpan.FromMilliseconds(5);
    private static readonly TimeSpan LongestPoll = TimeSpan.FromMilliseconds(100);

    private readonly CancellationTokenSource _abandoned = new();
    private readonly TaskCompletionSource<Made> _made = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ulong _startedAt;
    private int _callers = 1;

    public override string Name => demand.Name;

    public bool IsCompleted => _made.Task.IsCompleted;

    public override bool IsOutdated
    {
        get
        {
            var startedAt = Volatile.Read(ref _startedAt);
            return IsOverwritten || (startedAt != 0 && Store.IsRemoved(startedAt, demand.Tags.Span, demand.Everything));
        }
    }

    /// <summary>Starts to make the object on the caller's thread, and completes when it is there.</summary>
    /// <param name="held">The present entry.</param>
    public async Task RunAsync(HybridEntry? held)
    {
        try
        {
            _made.SetResult(IsRefresh ? await RefreshAsync(held!.Value).ConfigureAwait(false) : await FindOrMakeAsync(held).ConfigureAwait(false));
        }
        catch (OperationCanceledException exception) when (_abandoned.IsCancellationRequested)
        {
            _made.SetCanceled(exception.CancellationToken);
        }
        catch (Exception exception)
        {
            _made.SetException(exception);

            // All callers may have left.
            _ = _made.Task.Exception;
        }
    }

    /// <summary>Adds a caller. False if all earlier ones have left.</summary>
    public bool TryJoin()
    {
        for (var callers = Volatile.Read(ref _callers); callers > 0;)
        {
            var seen = Interlocked.CompareExchange(ref _callers, callers + 1, callers);
            if (seen == callers)
            {
                return true;
            }

            callers = seen;
        }

        return false;
    }

    /// <summary>Waits for the object. If no caller waits any more, the factory's token is cancelled.</summary>
    /// <exception cref="TimeoutException">The limit is over, or the factory's.</exception>
    public async ValueTask<T> WaitAsync(bool isFirst, TimeSpan limit, CancellationToken cancellationToken)
    {
        try
        {
            var made = await _made.Task.WaitAsync(limit, Store.Time, cancellationToken).ConfigureAwait(false);

            // Each caller may change its object.
            return isFirst || Demand<T>.IsShared || made.Entry is not { } entry || !demand.TryRead(entry, out var copy) ? made.Value : copy;
        }
        finally
        {
            if (Interlocked.Decrement(ref _callers) == 0 && !_made.Task.IsCompleted)
            {
                await _abandoned.CancelAsync().ConfigureAwait(false);
            }
        }
    }

    private async Task<Made> FindOrMakeAsync(HybridEntry? held)
    {
        var (startedAt, poll) = (Store.Time.GetTimestamp(), FirstPoll);
        for (var isKnown = demand.Lifetime > 0; isKnown;)
        {
            var left = Store.Options.MaximumWait - Store.Time.GetElapsedTime(startedAt);
            if (left <= TimeSpan.Zero)
            {
                break;
            }

            if (held is { } claimed && Store.IsClaimed(claimed, Claim.LeaseOf(Store.Options)))
            {
                await Task.Delay(poll < left ? poll : left, Store.Time, _abandoned.Token).ConfigureAwait(false);
                poll = 2 * poll < LongestPoll ? 2 * poll : LongestPoll;
            }
            else
            {
                var (claim, outcome) = await Claim.TakeAsync(Store, demand.Key, held, MayFallBackTo(held)).ConfigureAwait(false);
                if (claim is not null || outcome != ChangeOutcome.NotExpected)
                {
                    // While a node of release 0.1 is a member there are no claims, and each node makes its own object.
                    return await MakeAsync(claim, held, isStored: outcome == ChangeOutcome.NotUpgraded).ConfigureAwait(false);
                }
            }

            (isKnown, held) = await Store.TryReadAsync(demand.Key, _abandoned.Token).ConfigureAwait(false);
            if (held is { } found && demand.IsFresh(found) && demand.TryRead(found, out var value))
            {
                return new Made(value, found);
            }
        }

        return await MakeAsync(claim: null, held, isStored: false).ConfigureAwait(false);
    }

    private async Task<Made> RefreshAsync(HybridEntry held)
    {
        var (claim, _) = await Claim.TakeAsync(Store, demand.Key, held, keepsObject: true).ConfigureAwait(false);
        return claim is not null ? await MakeAsync(claim, held, isStored: false).ConfigureAwait(false)
            : demand.TryRead(held, out var value) ? new Made(value, held)
            : throw new InvalidOperationException("The object could be read a moment ago.");
    }

    /// <summary>Runs the factory.</summary>
    /// <param name="claim">This node's right to store what it returns; null for none.</param>
    /// <param name="held">The present entry.</param>
    /// <param name="isStored">Stores it without a claim.</param>
    private async Task<Made> MakeAsync(Claim? claim, HybridEntry? held, bool isStored)
    {
        var startedAt = Store.NextMoment();
        Volatile.Write(ref _startedAt, startedAt);
        ClaimNumber = claim?.Number ?? 0;
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(_abandoned.Token);
        var renewal = claim is null ? Task.CompletedTask : KeepAsync(claim, stop.Token);
        T value;
        Exception? failure = null;
        try
        {
            using var run = FactoryRun.Begin(this);
            value = await demand.RunFactoryAsync(_abandoned.Token).ConfigureAwait(false);
        }
        catch (Exception exception)
        {
            (value, failure) = (default!, exception);
        }

        await stop.CancelAsync().ConfigureAwait(false);
        await renewal.ConfigureAwait(false);
        return failure is null
            ? await StoreAsync(value, startedAt, claim, isStored).ConfigureAwait(false)
            : await FallBackAsync(failure, claim, held).ConfigureAwait(false);
    }

    /// <summary>Renews the claim while the factory runs. If all callers leave, other callers need not wait for a factory that ignores its token.</summary>
    private async Task KeepAsync(Claim claim, CancellationToken stop)
    {
        await claim.RenewAsync(stop).ConfigureAwait(false);
        if (_abandoned.IsCancellationRequested)
        {
            await claim.YieldAsync().ConfigureAwait(false);
        }
    }

    private async Task<Made> StoreAsync(T value, ulong startedAt, Claim? claim, bool isStored)
    {
        if (demand.TryWrite(value, startedAt) is not { } bytes)
        {
            await (claim?.ReleaseAsync() ?? Task.CompletedTask).ConfigureAwait(false);
            return new Made(value, null);
        }

        if (claim is not null)
        {
            if (!await claim.StoreAsync(bytes, demand.Remaining).ConfigureAwait(false))
            {
                // Unless the claim is lost, others need not wait for its end.
                await claim.ReleaseAsync().ConfigureAwait(false);
            }
        }
        else if (isStored && !IsOutdated)
        {
            await Store.TrySetAsync(demand.Name, bytes, demand.Remaining).ConfigureAwait(false);
        }

        return new Made(value, HybridEntry.Read(bytes, default, demand.Remaining));
    }

    private async Task<Made> FallBackAsync(Exception failure, Claim? claim, HybridEntry? held)
    {
        await (claim?.ReleaseAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        if (_abandoned.IsCancellationRequested || !MayFallBackTo(held) || !demand.TryRead(held!.Value, out var old))
        {
            ExceptionDispatchInfo.Throw(failure);
            return null!;
        }

        if (Store.FactoryFailures.TryPass())
        {
            Log.FactoryFailed(Store.Logger, failure);
        }

        return new Made(old, held);
    }

    /// <summary>The entry has an object that is better than none: it may be expired, but was not removed.</summary>
    private bool MayFallBackTo(HybridEntry? held) => held is { HasObject: true } old && !Store.IsRemoved(old.StartedAt, old.Tags.Span, demand.Everything);

    /// <param name="Value">The object.</param>
    /// <param name="Entry">Its serialized form, from which each further caller gets its own; null if it has none.</param>
    private sealed record Made(T Value, HybridEntry? Entry);
}
