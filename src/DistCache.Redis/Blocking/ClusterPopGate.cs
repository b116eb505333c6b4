using System.Collections.Concurrent;
using DistCache.Caches;
using DistCache.Guarding;
using DistCache.Membership;
using DistCache.Protocol;
using static DistCache.Redis.PortQuestions;

namespace DistCache.Redis;

/// <summary>
/// Keeps pops and transactions apart while release 0.4 is a member, which locks neither. This class takes a pop's turn in the
/// <see cref="PopGate"/> of each such member, and takes the turns of their pops in this node's gate. A turn ends after
/// <c>Replication.Timeout</c> at the latest, so neither a crashed node nor a long transaction holds up the other side for longer. The
/// <see cref="PortQuestions"/> have empty answers:
/// <code>
/// enter: rank │ slot │ slot │ …      answered when the pop is admitted
/// leave: rank
/// </code>
/// </summary>
internal sealed class ClusterPopGate : IDisposable
{
    private const string EnterQuestion = "redis-ask:pop-enter";
    private const string LeaveQuestion = "redis-ask:pop-leave";

    /// <summary>A node that is used before its host starts is a member before it has its port, so it is asked again.</summary>
    private static readonly TimeSpan PortlessPause = TimeSpan.FromSeconds(5);

    private readonly NodeEntrance _node;
    private readonly Func<IEnumerable<Member>> _findEarlierReleases;
    private readonly TimeProvider _time;
    private readonly IDisposable[] _listeners;
    private readonly ConcurrentDictionary<(string Sender, long Rank), TaskCompletionSource> _remotePops = new();

    /// <summary>The members that have no gate, with the timestamp at which they said so.</summary>
    private readonly ConcurrentDictionary<NodeIdentity, long> _portless = new();

    public ClusterPopGate(NodeEntrance node, Func<IEnumerable<Member>> findEarlierReleases, TimeProvider time)
    {
        (_node, _findEarlierReleases, _time) = (node, findEarlierReleases, time);
        _listeners =
        [
            node.Cluster.Listen(EnterQuestion, (_, question) => EnterAsync(question).Forget()),
            node.Cluster.Listen(LeaveQuestion, (_, question) => Leave(question)),
        ];
    }

    public PopGate Local { get; } = new();

    /// <summary>Runs a pop while no node of release 0.4 runs a transaction that writes the slots of these keys.</summary>
    public async Task<T> RunAsync<T>(ReadOnlyMemory<byte>[] keys, Func<Task<T>> pop)
    {
        if (FindPorts() is not [_, ..] ports)
        {
            return await pop().ConfigureAwait(false);
        }

        var (slots, rank) = (PopGate.SlotsOf(keys), (long)_node.Entries.Clock.Next());
        try
        {
            var question = Pack([ToField(rank), .. slots.Select(static slot => ToField(slot))]);
            await AskToEnterAsync(ports, question).ConfigureAwait(false);
            return await pop().ConfigureAwait(false);
        }
        finally
        {
            Array.ForEach(ports, member => AskAsync(_node, member, LeaveQuestion, Pack(ToField(rank))).Forget());
        }
    }

    /// <summary>The members of earlier releases, except those that have just been found to have no Redis port.</summary>
    public Member[] FindPorts()
    {
        foreach (var outdated in _portless.Where(member => _time.GetElapsedTime(member.Value) >= PortlessPause))
        {
            _portless.TryRemove(outdated);
        }

        return [.. _findEarlierReleases().Where(member => !_portless.ContainsKey(member.Record.Identity))];
    }

    public void Dispose() => Array.ForEach(_listeners, static listener => listener.Dispose());

    private async Task AskToEnterAsync(Member[] ports, byte[] question)
    {
        await Task.WhenAll(ports.Select(member => AskAsync(_node, member, EnterQuestion, question, () => Skip(member))))
            .ConfigureAwait(false);

        void Skip(Member member) => _portless[member.Record.Identity] = _time.GetTimestamp();
    }

    private async Task EnterAsync(ClusterMessage question)
    {
        var numbers = Unpack(question.Data).ConvertAll(ToNumber);
        var ended = _remotePops[(question.Sender, numbers[0])] = new(TaskCreationOptions.RunContinuationsAsynchronously);
        var turn = Local.EnterPop([.. numbers.Skip(1).Select(static slot => (int)slot)], (ulong)numbers[0]);
        var holding = HoldAsync(turn, ended.Task);
        await Task.WhenAny(turn.Admitted, holding).ConfigureAwait(false);
        question.Reply([]);
        await holding.ConfigureAwait(false);
        _remotePops.TryRemove((question.Sender, numbers[0]), out _);
    }

    private void Leave(ClusterMessage question)
    {
        _remotePops.GetValueOrDefault((question.Sender, ToNumber(Unpack(question.Data)[0])))?.TrySetResult();
        question.Reply([]);
    }

    private async Task HoldAsync(PopGate.Turn turn, Task ended)
    {
        using (turn)
        {
            await ended.WaitAsync(_node.Options.Replication.Timeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}
