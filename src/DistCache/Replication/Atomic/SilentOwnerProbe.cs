using DistCache.Diagnostics;
using DistCache.Guarding;
using DistCache.Protocol;
using DistCache.Routing;
using Microsoft.Extensions.Logging;

namespace DistCache.Replication;

/// <summary>
/// Asks what <see cref="SilentOwners"/> needs to know.
/// <list type="bullet">
/// <item>It pings the dead members that this node waits for. A member whose address refuses the connection has lost its memory. A member
/// that does not answer at all is named in a warning.</item>
/// <item>When an import begins, it asks all members at once which dead members they wait for. The import itself asks only a few at a
/// time.</item>
/// </list>
/// </summary>
internal sealed class SilentOwnerProbe(
    RoutingManager routingManager,
    SlotSync sync,
    PeerClient peerClient,
    BackgroundTasks tasks,
    ReplicationOptions options,
    ILogger logger
)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly SilentOwners _silent = routingManager.Silent;

    public void Start()
    {
        tasks.RepeatAsync(nameof(SilentOwnerProbe), Interval, () => Task.WhenAll(_silent.Report().Select(ProbeAsync))).Forget();
        if (options.MinimumMembers > 1)
        {
            routingManager.ImportBegins += AskAll;
        }
    }

    private void AskAll(RoutingSnapshot routing)
    {
        var unheard = routing.OtherServers.ToArray();
        tasks.Retry(nameof(SilentOwnerProbe), SilentOwners.Limit, async () =>
        {
            if (routing.Import.IsComplete || routingManager.Current.Epoch != routing.Epoch)
            {
                return true;
            }

            var replies = await Task.WhenAll(unheard.Select(member => sync.AskAsync(member, routing).AsTask())).ConfigureAwait(false);
            unheard =
            [
                .. unheard.Where(
                    (member, i) =>
                        replies[i]?.SlotMapHash != routing.SlotMap.Hash
                        && DepartedMembers.IsPresent(member.Record.Identity, routingManager.Current.View)
                ),
            ];
            if (unheard.Length == 0 && routingManager.Current.Epoch == routing.Epoch)
            {
                _silent.MarkAllHeard(routing);
            }

            return unheard.Length == 0;
        });
    }

    private async Task ProbeAsync(SilentOwner owner)
    {
        var reply = await peerClient.PingAsync(owner.Address, Interval / 2, tasks.Stopping, isGreeting: true).ConfigureAwait(false);
        if (reply is PeerFault { Kind: FaultKind.NotListening or FaultKind.Self })
        {
            _silent.MarkEnded(owner.Identity);
        }
        else if (reply is PeerFault && _silent.MarkSilent(owner.Identity))
        {
            if (options.MinimumMembers > 1)
            {
                Log.WaitsForSilentOwner(logger, owner.Identity, owner.Slots.Count, owner.Milliseconds / 1_000);
            }
            else
            {
                Log.ContinuesWithoutSilentOwner(logger, owner.Identity, owner.Slots.Count);
            }
        }
    }
}
