using DistCache.Routing;

namespace DistCache.Replication;

/// <summary>
/// When an import begins, asks all members at once which <see cref="SilentOwners"/> they wait for. The import itself asks only a few at a
/// time.
/// </summary>
internal sealed class SilentOwnerSurvey(RoutingManager routingManager, SlotSync sync, BackgroundTasks tasks, ReplicationOptions options)
{
    public void Start()
    {
        if (options.MinimumMembers > 1)
        {
            routingManager.ImportBegins += AskAll;
        }
    }

    private void AskAll(RoutingSnapshot routing)
    {
        var unheard = routing.OtherServers.ToArray();
        tasks.Retry(AbsenceProbe.TaskName, AbsentMembers.Limit, async () =>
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
                routingManager.Silent.MarkAllHeard(routing);
            }

            return unheard.Length == 0;
        });
    }
}
