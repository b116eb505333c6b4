using DistCache.Persistence;
using DistCache.Protocol;

namespace DistCache.Restart;

/// <summary>A set of an earlier run, and how far <see cref="FileLoader"/> is with it.</summary>
internal sealed class EarlierSet(SavedSet saved)
{
    private readonly ulong[] _side = saved is { HasEntries: true, Horizon: > 0 }
        ? [.. saved.Roster.Where(static entry => entry.State < FileSetState.Released).Select(static entry => entry.Folder).Distinct()]
        : [];

    public SavedSet Saved { get; } = saved;

    public LoadStage Stage { get; set; }

    /// <summary>
    /// The set's roster is merged, and this node's clock is above its versions. Until then the other members do not know of it.
    /// </summary>
    public bool IsAdmitted { get; set; }

    /// <summary>The set could not be admitted at first, because this node's clock was too far behind.</summary>
    public bool WasAheadOfClock { get; set; }

    /// <summary>What must be done with the files, once that is final; null until then.</summary>
    public LoadDecision? Verdict { get; set; }

    /// <summary>The number of the report which said that the set is read.</summary>
    public ulong ReadNumber { get; set; }

    /// <summary>The log has been asked for a snapshot that replaces the set.</summary>
    public bool IsBeingReplaced { get; set; }

    /// <summary>When this node began to wait for its place in the slot map.</summary>
    public long? DueSince { get; set; }

    /// <summary>Whether the other members must know of the set.</summary>
    public bool IsFound => IsAdmitted && (Verdict is not { Action: LoadAction.Delete or LoadAction.SetAside } || Stage == LoadStage.Read);

    public FoundSet ToFound() => new(Saved.Id, Stage, Saved.End, Saved.Highest, _side);
}
