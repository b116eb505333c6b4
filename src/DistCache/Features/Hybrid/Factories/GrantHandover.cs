using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>
/// Passes a grant from a caller that joins a <see cref="Flight"/> to that flight.
/// <list type="number">
/// <item>Two callers in this process read a missing key. The first read gets the grant, and the second sees it.</item>
/// <item>The second caller continues first, and starts the flight.</item>
/// <item>The first caller joins the flight, which would otherwise wait for that caller's grant.</item>
/// </list>
/// </summary>
internal sealed class GrantHandover
{
    /// <summary>The caller with the grant has its reply already, or is about to. It does not come if it was cancelled.</summary>
    private static readonly TimeSpan MaximumWait = TimeSpan.FromMilliseconds(50);

    private readonly TaskCompletionSource<Grant?> _offer = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>False if the flight has a grant, or no longer waits for one.</summary>
    public bool TryOffer(Grant grant) => _offer.TrySetResult(grant);

    /// <summary>Waits briefly for an offer, and refuses later ones.</summary>
    public async Task<Grant?> TakeAsync(TimeProvider time)
    {
        await time.Rejoin((Task)_offer.Task).WaitAsync(MaximumWait, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return Close();
    }

    /// <summary>Refuses later offers. Returns an earlier one, which the caller must use or release.</summary>
    public Grant? Close() => _offer.TrySetResult(null) ? null : _offer.Task.Result;
}
