using System.Globalization;
using DistCache.Entries;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>
/// The commands with which clients find the leader of a key. Only primaries are listed: a client that sees a node as a replica of any slot
/// treats it as a replica of all slots, and refuses to write to it.
/// </summary>
internal static class ClusterCommands
{
    public static readonly Command[] All =
    [
        new("cluster", -2, ClusterAsync),
        new("readonly", 1, static _ => new(Reply.Ok)),
        new("readwrite", 1, static _ => new(Reply.Ok)),
        new("asking", 1, static _ => new(Reply.Ok)),
    ];

    private static async ValueTask<Reply> ClusterAsync(CommandCall call)
    {
        var map = call.Client.Port.Map;
        if (call.Is(1, "KEYSLOT") && call.Count == 3)
        {
            return Reply.Of(Slot.Of(call[2].Span).Number);
        }

        if (call.Is(1, "MYID"))
        {
            return Reply.Of(map.IdOf(call.Node.Topology.Current.Self));
        }

        // A local cache advertises no host to other nodes.
        var nodes = (await map.ReadAsync().ConfigureAwait(false))
            .Select(node => node.Host.Length > 0 ? node : node with { Host = $"{call.Client.LocalAddress}" })
            .ToList();
        if (call.Is(1, "INFO"))
        {
            return Reply.Of(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"cluster_enabled:1\r\ncluster_state:ok\r\ncluster_slots_assigned:{Slot.Count}\r\n"
                        + $"cluster_slots_ok:{Slot.Count}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
                        + $"cluster_known_nodes:{nodes.Count}\r\ncluster_size:{nodes.Count}\r\n"
                )
            );
        }

        // From now on the client can follow a redirection.
        call.Client.KnowsCluster = true;
        return call.Is(1, "SLOTS")
                ? Reply.Array([
                    .. nodes.SelectMany(static node =>
                        node.Ranges.Select(range =>
                            Reply.Array([
                                Reply.Of(range.First),
                                Reply.Of(range.Last),
                                Reply.Array([Reply.Of(node.Host), Reply.Of(node.Port), Reply.Of(node.Id), Reply.Empty]),
                            ])
                        )
                    ),
                ])
            : call.Is(1, "SHARDS") ? Reply.Array([.. nodes.Select(DescribeShard)])
            : call.Is(1, "NODES") ? Reply.Of(string.Concat(nodes.Select(DescribeNode)))
            : throw new RedisException($"ERR unknown subcommand '{call.Text(1)}'. Try CLUSTER HELP.");
    }

    private static Reply DescribeShard(RedisNode node) =>
        Reply.Map([
            Reply.Of("slots"),
            Reply.Array([.. node.Ranges.SelectMany(static range => new[] { Reply.Of(range.First), Reply.Of(range.Last) })]),
            Reply.Of("nodes"),
            Reply.Array([
                Reply.Map([
                    Reply.Of("id"),
                    Reply.Of(node.Id),
                    Reply.Of("port"),
                    Reply.Of(node.Port),
                    Reply.Of("ip"),
                    Reply.Of(node.Host),
                    Reply.Of("endpoint"),
                    Reply.Of(node.Host),
                    Reply.Of("role"),
                    Reply.Of("master"),
                    Reply.Of("replication-offset"),
                    Reply.Zero,
                    Reply.Of("health"),
                    Reply.Of("online"),
                ]),
            ]),
        ]);

    private static string DescribeNode(RedisNode node) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{node.Id} {node.Host}:{node.Port}@{node.Port} {(node.IsSelf ? "myself,master" : "master")} - 0 0 1 connected"
                + $"{string.Concat(
                    node.Ranges.Select(static range => range.First == range.Last ? $" {range.First}" : $" {range.First}-{range.Last}")
                )}\n"
        );
}
