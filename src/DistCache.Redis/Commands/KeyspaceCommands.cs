using DistCache.Engine;
using DistCache.Membership;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>The commands about all keys.</summary>
internal static class KeyspaceCommands
{
    private const int DefaultScanCount = 10;

    public static readonly Command[] All =
    [
        new("scan", -2, ScanAsync),
        new("keys", 2, ListAsync),
        new("randomkey", 1, PickAsync),
        new("dbsize", 1, CountAsync),
        new("flushdb", -1, ClearAsync, IsWrite: true),
        new("flushall", -1, ClearAsync, IsWrite: true),
    ];

    /// <summary>The owners whose keys are counted. Clients of a cluster add up the counts of the nodes that lead slots.</summary>
    public static Member[] CountedOwners(CommandCall call, TopologyView view) =>
        call.Client.Port.Options.SingleServer || !view.Owners.Any(view.IsSelf) ? ListedOwners(call, view) : [view.Self];

    private static Member[] ListedOwners(CommandCall call, TopologyView view) =>
        call.Client.KnowsCluster ? call.Client.Port.Map.ScannedHere(view) : [.. view.Owners];

    private static async ValueTask<Reply> ListAsync(CommandCall call)
    {
        var view = call.Node.Topology.Current;
        return Reply.Array(
            await call
                .Client.Port.Keys.ListAsync(
                    view,
                    ListedOwners(call, view),
                    call[1],
                    call.Client.Port.Options.BufferBytes / 2,
                    call.Store.Memory
                )
                .ConfigureAwait(false)
        );
    }

    private static async ValueTask<Reply> PickAsync(CommandCall call)
    {
        var view = call.Node.Topology.Current;
        return await call.Client.Port.Keys.PickAsync(view, ListedOwners(call, view)).ConfigureAwait(false);
    }

    private static async ValueTask<Reply> CountAsync(CommandCall call)
    {
        var view = call.Node.Topology.Current;
        return Reply.Of(await call.Client.Port.Keys.CountAsync(view, CountedOwners(call, view)).ConfigureAwait(false));
    }

    private static async ValueTask<Reply> ScanAsync(CommandCall call)
    {
        if (!ulong.TryParse(call.Text(1), System.Globalization.CultureInfo.InvariantCulture, out var cursor))
        {
            throw new RedisException("ERR invalid cursor");
        }

        var (count, pattern, type) = (DefaultScanCount, KeyFilter.All.Pattern, (string?)null);
        for (var i = 2; i < call.Count; i += 2)
        {
            if (i + 1 == call.Count)
            {
                throw RedisException.Syntax;
            }

            if (call.Is(i, "COUNT"))
            {
                count = call.Index(i + 1) is > 0 and var asked ? asked : throw RedisException.Syntax;
            }
            else if (call.Is(i, "MATCH"))
            {
                pattern = call[i + 1];
            }
            else if (call.Is(i, "TYPE"))
            {
                type = call.Text(i + 1);
            }
            else
            {
                throw RedisException.Syntax;
            }
        }

        var view = call.Node.Topology.Current;
        var (next, keys) = await call
            .Client.Port.Keys.RunAsync(view, ListedOwners(call, view), cursor, new KeyFilter(count, pattern, type), call.Store.Memory)
            .ConfigureAwait(false);
        return Reply.Array([Reply.Of(next.ToString(System.Globalization.CultureInfo.InvariantCulture)), Reply.Array(keys)]);
    }

    private static async ValueTask<Reply> ClearAsync(CommandCall call)
    {
        if (call.Count > 2 || (call.Count == 2 && !call.Is(1, "SYNC") && !call.Is(1, "ASYNC")))
        {
            throw RedisException.Syntax;
        }

        try
        {
            await call.Node.Items.ClearAsync("").ConfigureAwait(false);
            call.Client.Port.Keys.ForgetEstimates();
            return Reply.Ok;
        }
        catch (InvalidOperationException exception)
        {
            throw new RedisException($"ERR {exception.Message}");
        }
    }
}
