using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Restart;

/// <summary>
/// The file sets that may have entries of this cluster, running or not. Each node saves its roster and merges those of the others, so the
/// cluster knows whom it waits for, also after all nodes were down. Not thread-safe: <see cref="RosterKeeper"/> guards it.
/// <code>
/// complete → incomplete    it merges files, or the roster of a waiting node, that it knew nothing of
/// incomplete → complete    enough of the sets are back, or it takes over the roster of a node that knows them
/// </code>
/// </summary>
/// <remarks>
/// A <i>run</i> is one lifetime of a node's process, and a <i>set</i> is the persistence files of one run. A set <i>ends</i> at the clock
/// at which its run was last alive. <c>FileSetState</c> defines needed, covered, released and outvoted sets.
/// </remarks>
internal sealed class Roster
{
    /// <summary>If two members last saw a run within this time of each other, their reports describe the same absence.</summary>
    private static readonly TimeSpan SameAbsence = TimeSpan.FromSeconds(3);

    /// <summary>A run that another member reports as running counts as running for this long, until the membership knows it.</summary>
    private static readonly TimeSpan GossipDelay = TimeSpan.FromSeconds(10);

    private readonly OrderedDictionary<ulong, RosterEntry> _entries = [];

    public IReadOnlyList<RosterEntry> Entries => _entries.Values;

    /// <summary>The entries that fit into a message. A merge can add more, until the next <c>Follow</c>.</summary>
    public IEnumerable<RosterEntry> Reported => Entries.Except(Surplus());

    /// <summary>
    /// The highest clock of a removal whose tombstone may be gone. A set that ends before the horizon must not be loaded, because it could
    /// restore removed entries.
    /// </summary>
    public ulong Horizon { get; private set; }

    /// <summary>
    /// Whether the roster is known to be current: no majority can have continued to run without being recorded here. A node that knows of
    /// no files starts with a complete roster.
    /// </summary>
    public bool IsComplete { get; private set; } = true;

    /// <summary>See <see cref="RosterReport.Forgotten"/>.</summary>
    public ShapeClocks Forgotten { get; private set; }

    public void RaiseForgotten(ShapeClocks clocks) => Forgotten = ShapeClocks.Max(Forgotten, clocks);

    public void Complete() => IsComplete = true;

    public void RaiseHorizon(ulong clock) => Horizon = Math.Max(Horizon, clock);

    /// <summary>Resets the horizon and the forgotten clocks, if they came from a clock that has proved wrong.</summary>
    public void ResetWrongClocks(Func<ulong, bool> isWrong)
    {
        if (isWrong(Horizon))
        {
            Horizon = 0;
        }

        if (isWrong(Forgotten.Highest))
        {
            Forgotten = default;
        }
    }

    /// <summary>Merges the roster of another member, or that of persistence files, which is never complete.</summary>
    public void Merge(IReadOnlyList<RosterEntry> theirs, ulong horizon, bool isComplete)
    {
        if (IsComplete && !isComplete && Overrules(Horizon, Entries, theirs))
        {
            // From an incomplete roster, accept only that a known set was released or outvoted. If no tombstone has been dropped yet, also
            // accept unknown sets without a vote, because the cluster can still wait for them.
            AddAll(
                theirs.Where(entry => _entries.ContainsKey(entry.Set) ? entry.State >= FileSetState.Released : Horizon == 0 && !entry.Votes)
            );
            return;
        }

        if (!IsComplete && isComplete)
        {
            if (!Overrules(horizon, theirs, Entries))
            {
                // The other node is new, and will merge this roster.
                return;
            }

            Remove(entry => !entry.IsRunning && entry.State < FileSetState.Released);
            Horizon = 0;
        }

        IsComplete = isComplete;
        RaiseHorizon(horizon);
        AddAll(theirs);
    }

    /// <summary>Takes what a running member says about its own set, which no other report overrules.</summary>
    public void SetRunning(RosterEntry entry) =>
        _entries[entry.Set] = entry with { LastSeen = Math.Max(entry.LastSeen, _entries.GetValueOrDefault(entry.Set)?.LastSeen ?? 0) };

    /// <summary>
    /// Marks a set as no longer needed. A set that this roster does not list is added, because other rosters may list it.
    /// </summary>
    public void Release(RosterEntry entry) => AddAll([entry with { State = FileSetState.Released, IsRunning = false }]);

    /// <summary>Replaces each entry for which the function returns another one.</summary>
    public void Update(Func<RosterEntry, RosterEntry> update)
    {
        for (var i = 0; i < _entries.Count; i++)
        {
            _entries.SetAt(i, update(_entries.GetAt(i).Value));
        }
    }

    /// <summary>Notes which runs are alive, ages the others, and forgets the sets that can no longer be loaded.</summary>
    /// <param name="view">The members.</param>
    /// <param name="now">The hybrid clock.</param>
    /// <param name="passed">For how long this node has run since the last call.</param>
    /// <param name="maximumAbsence">After this time the tombstones from the beginning of an absence expire.</param>
    public void Follow(MembershipView view, ulong now, TimeSpan passed, TimeSpan maximumAbsence)
    {
        var members = view.Servers.ToDictionary(static member => member.Name);
        Update(entry => Follow(entry, members.GetValueOrDefault(entry.Node.Name), now, passed));
        foreach (var entry in Entries.Where(entry => entry.AwayMilliseconds >= maximumAbsence.TotalMilliseconds))
        {
            RaiseHorizon(entry.LastSeen + 1);
        }

        Remove(Surplus().Contains);
        Remove(entry => !entry.IsRunning && entry.LastSeen < Horizon);
    }

    /// <summary>
    /// Whether a complete roster overrides an incomplete roster. It does, unless it comes from new nodes that do not know the incomplete
    /// roster's sets and have not forgotten any removal yet.
    /// </summary>
    private static bool Overrules(ulong horizon, IReadOnlyList<RosterEntry> complete, IReadOnlyList<RosterEntry> incomplete)
    {
        var awaited = incomplete
            .Where(static entry => entry is { IsRunning: false, Votes: true })
            .Select(static entry => entry.Set)
            .ToHashSet();
        return horizon > 0 || awaited.Count == 0 || complete.Any(entry => awaited.Contains(entry.Set));
    }

    private static RosterEntry Follow(RosterEntry entry, Member? member, ulong now, TimeSpan passed)
    {
        var isMember = member?.Record.Identity == entry.Node;
        var isRunning = isMember
            ? RoutingManager.CanHoldData(member!)
            : entry.IsRunning
                && !(member?.Record.Identity.Incarnation > entry.Node.Incarnation)
                && now < HybridClock.Add(entry.LastSeen, GossipDelay);
        return entry with
        {
            IsRunning = isRunning,
            LastSeen = isMember && member!.State is MemberState.Alive or MemberState.Leaving ? now : entry.LastSeen,
            AwayMilliseconds = isRunning ? 0 : entry.AwayMilliseconds + (long)Math.Round(passed.TotalMilliseconds),
        };
    }

    private static RosterEntry Combine(RosterEntry one, RosterEntry other)
    {
        var (earlier, later) = one.LastSeen < other.LastSeen ? (one, other) : (other, one);
        var state = earlier.State > later.State ? earlier.State : later.State;
        return later.LastSeen > HybridClock.Add(earlier.LastSeen, SameAbsence)
            ? later with
            {
                State = state >= FileSetState.Released ? state : later.State,
            }
            : later with
            {
                State = state,
                AwayMilliseconds = Math.Max(earlier.AwayMilliseconds, later.AwayMilliseconds),
                Copies = Math.Min(earlier.Copies, later.Copies),
                MustLoad = earlier.MustLoad || later.MustLoad,
            };
    }

    /// <summary>Only a node that crashes again and again, or hundreds of members that are away, fill the roster.</summary>
    private HashSet<RosterEntry> Surplus() =>
        [
            .. Entries
                .Where(static entry => !entry.IsRunning)
                .OrderBy(static entry => (entry.State == FileSetState.Needed, entry.LastSeen))
                .Take(_entries.Count - RosterReport.MaximumSets),
        ];

    private void AddAll(IEnumerable<RosterEntry> entries)
    {
        foreach (var entry in entries)
        {
            _entries[entry.Set] = _entries.TryGetValue(entry.Set, out var known) ? Combine(known, entry) : entry;
        }
    }

    private void Remove(Func<RosterEntry, bool> isRemoved)
    {
        foreach (var entry in Entries.Where(isRemoved).ToArray())
        {
            _entries.Remove(entry.Set);
        }
    }
}
