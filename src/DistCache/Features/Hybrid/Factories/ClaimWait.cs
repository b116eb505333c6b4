using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>
/// One caller's wait for the <see cref="Claim"/> of another node. The caller's read waits at the primary. Where that is not possible, the
/// caller polls: it reads the entry again after each pause.
/// </summary>
internal sealed class ClaimWait(TimeProvider time, Random random)
{
    public static readonly BackOff Pauses = new(TimeSpan.FromMilliseconds(5), TimeSpan.FromMilliseconds(100));

    private long _polls;
    private ulong _claim;
    private int _claims;
    private (EntryVersion Version, long At) _lastRead;

    /// <summary>Notes the current claim. Returns true if two earlier claims have ended without an object during this wait.</summary>
    public bool IsOvertaken(ulong claim)
    {
        (_claims, _claim) = (claim == _claim ? _claims : _claims + 1, claim);
        return _claims > 2;
    }

    /// <summary>Returns the version for whose end the next read waits at the primary; default if the read must not wait.</summary>
    /// <param name="claimed">The version of the claimed entry, or of the grant.</param>
    /// <param name="timeLeft">The rest of the caller's wait.</param>
    /// <param name="cancellationToken">Cancels the pause.</param>
    public async ValueTask<EntryVersion> PrepareReadAsync(EntryVersion claimed, TimeSpan timeLeft, CancellationToken cancellationToken)
    {
        var wasNotKept = _lastRead.Version == claimed && time.GetElapsedTime(_lastRead.At) < PeerLimits.ReadWait / 2;
        var mayWait = timeLeft > 2 * PeerLimits.ReadWait;
        if (wasNotKept || !mayWait)
        {
            await PauseAsync(timeLeft, cancellationToken).ConfigureAwait(false);
        }

        _lastRead = (claimed, time.GetTimestamp());
        return mayWait ? claimed : default;
    }

    /// <summary>Waits until the next read is due.</summary>
    /// <param name="timeLeft">Shortens the pause; null if only the token ends the caller's wait.</param>
    /// <param name="cancellationToken">Cancels the pause.</param>
    public Task PauseAsync(TimeSpan? timeLeft, CancellationToken cancellationToken)
    {
        var pause = Pauses.DelayAfter(_polls, random);
        _polls++;
        return time.DelayAsync(timeLeft < pause ? timeLeft.Value : pause, cancellationToken);
    }
}
