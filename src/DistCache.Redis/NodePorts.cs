using DistCache.Caches;
using DistCache.Redis.Scripts;

namespace DistCache.Redis;

/// <summary>What the Redis ports of one node share. Other nodes address a node, not a port, so these parts answer them.</summary>
internal sealed class NodePorts : IDisposable
{
    public NodePorts(NodeEntrance node)
    {
        Channels = new ChannelHub(node);
        Clients = new ClientDirectory(node);
        Pops = new ClusterPopGate(node, TimeProvider.System);
        Scripts = new NodeScripts { Pops = Pops.Local };
        StoredScripts = new StoredScripts(node.Entries.Clock, node.Logger);
        ScriptExchange = new ScriptExchange(node, StoredScripts, Scripts);
    }

    public ChannelHub Channels { get; }

    public ClientDirectory Clients { get; }

    public ClusterPopGate Pops { get; }

    public NodeScripts Scripts { get; }

    public StoredScripts StoredScripts { get; }

    public ScriptExchange ScriptExchange { get; }

    public void Dispose()
    {
        Channels.Dispose();
        Clients.Dispose();
        Pops.Dispose();
        ScriptExchange.Dispose();
    }
}
