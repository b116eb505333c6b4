using System.Text;
using DistCache.Engine;
using DistCache.Entries;

namespace DistCache.Hosting;

/// <summary>
/// Finds out on which nodes the cluster singletons run, for the health check. The lock of a service names its holder's node.
/// </summary>
internal static class SingletonHealth
{
    /// <summary>A readiness probe usually has 1 s, and must not fail because the owner of a lock is slow.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromMilliseconds(200);

    /// <summary>One sentence for each service, and the names of the nodes by service for those that run.</summary>
    public static async Task<(string Text, Dictionary<string, string> Nodes)> DescribeAsync(
        IReadOnlyList<SingletonRunner> runners,
        IEntries entries,
        TopologyView topology,
        CancellationToken cancellationToken
    )
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(Limit);
        var places = await Task.WhenAll(runners.Select(runner => FindAsync(runner, entries, topology, limit.Token))).ConfigureAwait(false);
        var (text, nodes) = (new StringBuilder(), new Dictionary<string, string>());
        foreach (var (runner, (node, sentence)) in runners.Zip(places))
        {
            text.Append(" The service \"").Append(runner.Registration.Name).Append("\" ").Append(sentence).Append('.');
            text.Append(runner.Problem is { } problem ? $" It {problem}." : "");
            if (node is not null)
            {
                nodes[runner.Registration.Name] = node;
            }
        }

        return (text.ToString(), nodes);
    }

    private static async Task<(string? Node, string Sentence)> FindAsync(
        SingletonRunner runner,
        IEntries entries,
        TopologyView topology,
        CancellationToken limit
    )
    {
        if (runner.Term is { Lost.IsCancellationRequested: false })
        {
            return (topology.Self.Name.ToString(), $"runs on this node, {topology.Self.Name}");
        }

        EntryRead read;
        try
        {
            byte[] key = [EntryKey.LockMark, .. Encoding.UTF8.GetBytes(runner.Registration.LockName)];
            read = await entries.ReadAsync(key, new ReadMode { WithValue = true, IsPassive = true }, limit).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            read = new EntryRead(ReadStatus.Unanswered);
        }

        var origin = read.IsHit ? LockId.OriginOf(read.Value.Span) : null;
        var holder = topology.LiveMembers.FirstOrDefault(member => member.Record.Identity.Origin == origin)?.Name.ToString();
        var sentence =
            holder is not null ? $"runs on {holder}"
            : read.IsHit ? "is locked by a node that is gone or has rejoined, and moves if that node's lease ends"
            : read.Status is ReadStatus.Miss or ReadStatus.Removed ? "is not running"
            : "may be running, but the owner of its lock did not answer";
        return (holder, sentence);
    }
}
