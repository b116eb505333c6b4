using System.Text;
using DistCache.Protocol;
using DistCache.Redis;
using DistCache.Redis.Commands;
using DistCache.Redis.Protocol;
using DistCache.Redis.Scripts;
using DistCache.Simulation.Replication;
using static DistCache.Simulation.Replication.CacheCluster;

namespace DistCache.Simulation.Commits;

/// <summary>A simulated cluster whose nodes run the commands of the Redis port. The roles refer to the slot of the hash tag {k}.</summary>
internal sealed class PortCluster : IDisposable
{
    public PortCluster(CacheCluster? cluster = null, bool hasCommits = true)
    {
        Cluster = cluster ?? new CacheCluster(3);
        foreach (var node in Cluster.Nodes.Where(_ => !hasCommits))
        {
            node.Features &= ~PeerFeatures.Commits;
        }

        var owners = Cluster.Form().OwnersOf("k", Cluster.Nodes[0]);
        (Leader, Replica, Caller) = (owners[0], owners[^1], Cluster.Nodes.Except(owners).LastOrDefault(owners[0]));
    }

    public CacheCluster Cluster { get; }

    public Simulation Simulation => Cluster.Simulation;

    public SimulatedNode Leader { get; }

    public SimulatedNode Replica { get; }

    public SimulatedNode Caller { get; }

    /// <summary>Runs a command. Commands with semicolons between them are staged and committed as the calls of a script are.</summary>
    public static async Task<string> RunAsync(SimulatedNode node, string line)
    {
        var store = new NodeStore(CacheOf(node).Caches.Entrance, CacheOf(node).Engine.Context.Time) { Queues = [new(1)] };
        var calls = Array.ConvertAll(line.Split("; "), command => CallOf(command, store));
        try
        {
            return TextOf(calls is [var only] ? await RedisClient.RunAsync(only) : await RunScriptAsync(calls, store));
        }
        catch (RedisException exception)
        {
            return exception.Message;
        }
    }

    /// <summary>Runs commands one after another on a running node, and joins their replies.</summary>
    public string Ask(params string[] lines) =>
        string.Join('|', lines.Select(line => Await(RunAsync(Caller.IsRunning ? Caller : Leader, line))));

    public T Await<T>(Task<T> task)
    {
        Simulation.RunUntil(() => task.IsCompleted, TimeSpan.FromSeconds(40), "the command has ended");
        return task.Result;
    }

    /// <summary>Begins a command, and runs until it has sent such a request.</summary>
    public Task<string> RunUntilSent(string line, Func<PeerRequest, bool> isAwaited)
    {
        var isSent = false;
        Simulation.Network.Sent = (_, message) => isSent |= message is StampedRequest stamped && isAwaited(stamped.Request);
        var reply = RunAsync(Caller, line);
        StepUntil(() => isSent);
        Simulation.Network.Sent = null;
        return reply;
    }

    /// <summary>Runs in steps that are shorter than the way of any message.</summary>
    public void StepUntil(Func<bool> condition)
    {
        for (var step = 0; step < 100_000 && !condition(); step++)
        {
            Simulation.Run(Link.Good.MinimumDelay / 5);
        }

        Assert.That(condition(), Is.True, Simulation.Describe);
    }

    public void Dispose() => Cluster.Dispose();

    /// <summary>Lua needs a thread that it can block, so this method stands in for the interpreter.</summary>
    private static async Task<Reply> RunScriptAsync(CommandCall[] calls, NodeStore store)
    {
        var staged = new StagingStore(store, budget: null) { Repetition = Repetition.WithAnyReply };
        foreach (var call in calls)
        {
            await staged.FetchAsync(call[1], withValue: true);
        }

        foreach (var call in calls)
        {
            await call.Command.Run(call.With(staged));
        }

        return await staged.TryCommitAsync() ? Reply.Ok : Reply.Of("conflict");
    }

    private static CommandCall CallOf(string line, NodeStore store)
    {
        var words = Array.ConvertAll(line.Split(' '), static word => Reply.Of(word).Bytes);
        return new(CommandTable.Find(words[0].Span)!, words, store, client: null);
    }

    private static string TextOf(Reply reply) =>
        reply.Items is { } items ? string.Join(',', items.Select(TextOf))
        : reply.Kind == ReplyKind.Number ? $"{reply.Number}"
        : Encoding.UTF8.GetString(reply.Bytes.Span);
}
