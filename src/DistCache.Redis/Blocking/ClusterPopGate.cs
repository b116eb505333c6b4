using System.Collections.Concurrent;
using DistCache.Caches;
using DistCache.Guarding;
using static DistCache.Redis.PortQuestions;

namespace DistCache.Redis;

/// <summary>
/// Takes a pop's turn in the <see cref="PopGate"/> of every node. A turn ends after <c>Replication.Timeout</c> at the latest, so neither a
/// crashed node nor a long transaction holds up the other side for longer. The <see cref="PortQuestions"/> have empty answers:
/// <code>
/// enter: rank │ slot │ slot │ …      answered when the pop is admitted
/// leave: rank
/// </code>
/// </summary>
internal sealed class ClusterPopGate : IDisposable
{
    private const string EnterQuestion = "redis-ask:pop-enter";
    private const string LeaveQuestion = "redis-ask:pop-leave";

    private readonly NodeEntrance _node;
    private readonly IDisposable[] _listeners;
    private readonly ConcurrentDictionary<(string Sender, long Rank), TaskCompletionSource> _remotePops = new();

    public ClusterPopGate(NodeEntrance node)
    {
        _node = node;
        _listeners =
        [
            node.Cluster.Listen(EnterQuestion, (_, question) => EnterAsync(question).Forget()),
            node.Cluster.Listen(LeaveQuestion, (_, question) => Leave(question)),
        ];
    }

    public PopGate Local { get; } = new();

    /// <summary>Runs a pop while no node runs a transaction that writes the slots of these keys.</summary>
    public async Task<T> RunAsync<T>(ReadOnlyMemory<byte>[] keys, Func<Task<T>> pop)
    {
        var (slots, rank) = (PopGate.SlotsOf(keys), (long)_node.Entries.Clock.Next());
        var ended = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            var question = Pack([ToField(rank), .. slots.Select(static slot => ToField(slot))]);
            var turn = Local.EnterPop(slots, (ulong)rank);
            var admitted = Task.WhenAny(turn.Admitted, HoldAsync(turn, ended.Task));
            await Task.WhenAll(admitted, AskOthersAsync(_node, EnterQuestion, question)).ConfigureAwait(false);
            return await pop().ConfigureAwait(false);
        }
        finally
        {
            ended.SetResult();
            AskOthersAsync(_node, LeaveQuestion, Pack(ToField(rank))).Forget();
        }
    }

    public void Dispose() => Array.ForEach(_listeners, static listener => listener.Dispose());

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
