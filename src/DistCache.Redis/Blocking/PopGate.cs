using DistCache.Entries;

namespace DistCache.Redis;

/// <summary>
/// Lets the transactions of this node take turns with the pops for the blocked clients of release 0.4, so that such a pop never sees half a
/// transaction. Turns of the same side, and turns without a common slot, run together.
/// </summary>
/// <remarks>
/// A pop enters the gates of all nodes at once, so the order of arrival differs between the nodes and could cause a deadlock. Turns are
/// therefore ordered by a rank, which is the same for a pop on all nodes. A transaction ranks behind all pops that the gate has seen.
/// </remarks>
internal sealed class PopGate
{
    private readonly Lock _lock = new();
    private readonly HashSet<Turn> _pops = [];
    private readonly HashSet<Turn> _writers = [];
    private ulong _highestRank;

    public static HashSet<int> SlotsOf(IEnumerable<ReadOnlyMemory<byte>> keys) =>
        [.. keys.Select(static key => (int)Slot.Of(key.Span).Number)];

    /// <param name="slots">The slots of the keys that the client waits for.</param>
    /// <param name="rank">The hybrid clock of the client's node.</param>
    public Turn EnterPop(HashSet<int> slots, ulong rank)
    {
        lock (_lock)
        {
            _highestRank = Math.Max(_highestRank, rank);
            return AddLocked(new Turn(this, isPop: true, slots, rank));
        }
    }

    /// <param name="slots">The slots that the transaction writes; null if it may write any slot.</param>
    public Turn EnterTransaction(HashSet<int>? slots)
    {
        lock (_lock)
        {
            return AddLocked(new Turn(this, isPop: false, slots, _highestRank));
        }
    }

    /// <summary>A commit is admitted at once, because it holds the locks of its slots, which a blocked move needs.</summary>
    public Turn EnterCommit(IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        var turn = EnterTransaction(SlotsOf(keys));
        turn.Admit();
        return turn;
    }

    private Turn AddLocked(Turn turn)
    {
        (turn.IsPop ? _pops : _writers).Add(turn);
        TryAdmitLocked(turn);
        return turn;
    }

    private void Remove(Turn turn)
    {
        lock (_lock)
        {
            (turn.IsPop ? _pops : _writers).Remove(turn);
            foreach (var other in turn.IsPop ? _writers : _pops)
            {
                TryAdmitLocked(other);
            }
        }
    }

    private void TryAdmitLocked(Turn turn)
    {
        if (!turn.Admitted.IsCompleted && !(turn.IsPop ? _writers : _pops).Any(turn.WaitsFor))
        {
            turn.Admit();
        }
    }

    /// <summary>A place in the gate, until it is disposed.</summary>
    internal sealed class Turn(PopGate gate, bool isPop, HashSet<int>? slots, ulong rank) : IDisposable
    {
        private readonly TaskCompletionSource _admitted = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly HashSet<int>? _slots = slots;
        private readonly ulong _rank = rank;

        public bool IsPop => isPop;

        public Task Admitted => _admitted.Task;

        public void Admit() => _admitted.TrySetResult();

        public bool WaitsFor(Turn other) =>
            (other.Admitted.IsCompleted || other._rank < _rank || (other._rank == _rank && other.IsPop))
            && (_slots is null || other._slots is null || _slots.Overlaps(other._slots));

        public void Dispose() => gate.Remove(this);
    }
}
