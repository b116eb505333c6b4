using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Restart;

/// <summary>An immutable picture of the roster, with the sets that live members have found in their folders.</summary>
/// <param name="Entries">The roster.</param>
/// <param name="Horizon">See <see cref="Roster.Horizon"/>.</param>
/// <param name="IsComplete">See <see cref="Roster.IsComplete"/>.</param>
/// <param name="Found">The sets of earlier runs in the folders of all live members, this node included.</param>
internal sealed record RosterView(IReadOnlyList<RosterEntry> Entries, ulong Horizon, bool IsComplete, IReadOnlyList<FoundSet> Found)
{
    public static readonly RosterView Empty = new([], 0, IsComplete: true, []);

    /// <summary>Each live member has checked its files, and has answered since it could know of this node's sets.</summary>
    public bool HasAllAnswers { get; init; }

    /// <summary>A live member runs release 0.1 or 0.2, which keeps no roster.</summary>
    public bool HasOldMembers { get; init; }

    /// <summary>This node or another member answers reads.</summary>
    public bool IsAnyOpen { get; init; }

    /// <summary>See <see cref="RosterReport.Forgotten"/>.</summary>
    public ShapeClocks Forgotten { get; init; }

    /// <summary>The sets that may have the only copy of an entry, and whose entries are in no node's memory.</summary>
    public IEnumerable<RosterEntry> Unloaded =>
        Entries.Where(entry =>
            entry is { State: FileSetState.Needed, IsRunning: false }
            && !Found.Any(found => found.Set == entry.Set && found.Stage >= LoadStage.Read)
        );

    /// <summary>The unloaded sets that no live member has in its folder.</summary>
    public IEnumerable<RosterEntry> Missing => Unloaded.Where(entry => !IsFound(entry));

    /// <summary>Whether some entry may exist only in unloaded sets.</summary>
    public bool MayLackEntries => IsComplete ? MayHaveAllCopies(Unloaded) : Unloaded.Any();

    /// <summary>Whether these sets may have all copies of an entry.</summary>
    public static bool MayHaveAllCopies(IEnumerable<RosterEntry> sets) =>
        sets.ToArray() is { Length: > 0 } all
        && all.DistinctBy(static entry => entry.Folder).Count() >= all.Min(static entry => entry.Copies);

    public static string NamesOf(IEnumerable<RosterEntry> sets) =>
        string.Join(
            ", ",
            sets.OrderByDescending(static entry => entry.LastSeen)
                .DistinctBy(static entry => entry.Folder)
                .Select(static entry => entry.Node.Name)
                .Distinct()
                .Order()
        );

    public RosterEntry? Find(ulong set) => Entries.FirstOrDefault(entry => entry.Set == set);

    public bool IsFound(RosterEntry entry) => Found.Any(found => found.Set == entry.Set);

    /// <summary>
    /// Whether enough sets are back to complete the roster: all, or more than half. Any majority that went on later then has a member
    /// here, which knows that. Members whose entries the others had taken over only break a tie.
    /// </summary>
    /// <param name="acceptsMajority">The time to wait for all is over.</param>
    public bool HasQuorum(bool acceptsMajority)
    {
        var voters = Entries
            .Where(static entry => entry is { IsRunning: false, Votes: true, State: < FileSetState.Released })
            .GroupBy(static entry => entry.Folder)
            .ToLookup(static folder => folder.Any(static entry => entry.State == FileSetState.Needed));
        var (needed, covered) = (Lead(voters[true]), Lead(voters[false]));
        return needed == voters[true].Count() || (acceptsMajority && (needed > 0 || (needed == 0 && covered > 0)));

        // The folders that are back, less those that are not.
        int Lead(IEnumerable<IEnumerable<RosterEntry>> folders) =>
            folders.Sum(folder => IsFound(folder.MaxBy(static entry => entry.LastSeen)!) ? 1 : -1);
    }

    /// <summary>
    /// The folders of sides that lose. Sets that have no member in common are from the sides of a partition which outlasted the
    /// tombstones. As in a running cluster, the larger side stays.
    /// </summary>
    public HashSet<ulong> FindOutvoted()
    {
        var sides = Found.Where(found => found.Side.Count > 0 && found.End >= Horizon).Select(static found => found.Side).ToArray();
        var winner = sides.MaxBy(static side => (side.Count, side.Min()));
        return [.. sides.Where(side => !side.Intersect(winner!).Any()).SelectMany(static side => side)];
    }
}
