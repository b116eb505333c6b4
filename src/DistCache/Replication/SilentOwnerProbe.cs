using DistCache.Diagnostics;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Replication;

/// <summary>
/// Dials the members in <see cref="SilentOwners"/>. One whose address refuses the connection has lost its memory, and is not waited for.
/// One that does not answer at all is named in a warning.
/// </summary>
internal sealed class SilentOwnerProbe(SilentOwners silent, PeerClient calls, BackgroundTasks tasks, ReplicationOptions options, ILogger logger)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    public void Start() => _ = tasks.RepeatAsync(nameof(SilentOwnerProbe), Interval, () => Task.WhenAll(silent.Tell().Select(ProbeAsync)));

    private async Task ProbeAsync(SilentOwner owner)
    {
        var reply = await calls.SendAsync(owner.Address, new TouchRequest([]) { IsGreeting = true }, Interval / 2, tasks.Stopping).ConfigureAwait(false);
        if (reply is PeerFault { Kind: FaultKind.NotListening or FaultKind.Self })
        {
            silent.HasEnded(owner.Identity);
        }
        else if (reply is PeerFault && silent.IsSilent(owner.Identity))
        {
            if (options.MinimumMembers > 1)
            {
                Log.WaitsForSilentOwner(logger, owner.Identity, owner.Slots.Count, owner.Milliseconds / 1_000);
            }
            else
            {
                Log.GoesOnWithoutSilentOwner(logger, owner.Identity, owner.Slots.Count);
            }
        }
    }
}
