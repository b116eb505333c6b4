using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>The purpose of a request, which decides how its reply is handled.</summary>
internal enum SendKind
{
    Probe,
    IndirectProbe,
    Gossip,
    Exchange,

    /// <summary>Checks whether another live process has this node's name.</summary>
    NameCheck,
}

/// <summary>A request for <see cref="GossipLoop"/> to send. The reply goes to <see cref="Swim.Replied"/>.</summary>
internal sealed record SwimRequest(
    SendKind Kind,
    PeerAddress To,
    PeerRequest Request,
    long TimeoutMilliseconds,
    IReadOnlyList<Broadcast>? Told = null,
    Probe? Probe = null,
    NodeName? Helper = null
);

/// <summary>A state change of a member, for the log.</summary>
internal readonly record struct MemberChange(NodeIdentity Member, MemberState? From, MemberState To, string Why, bool IsRestart = false)
{
    /// <summary>Begins <see cref="Why"/> if a leaving member has ended without announcing that it has left.</summary>
    public const string EndedWhileLeaving = "it was leaving, and ";
}

/// <summary>Why a record, or a whole message, was rejected.</summary>
internal enum RecordRejection
{
    TooManyRecords,
    IncarnationTooFarAhead,
    Malformed,
    TableFull,
}

/// <summary>What <see cref="Swim"/> has decided. <see cref="GossipLoop"/> takes and executes it after each step.</summary>
internal sealed class SwimActions
{
    public List<SwimRequest> Sends { get; private set; } = [];

    public List<MemberChange> Changes { get; private set; } = [];

    public List<RecordRejection> Rejections { get; private set; } = [];

    public List<AddressProblem> AddressProblems { get; private set; } = [];

    /// <summary>The members that have answered a helper's probe before this node's.</summary>
    public List<NodeName> ReachedOnlyByHelper { get; private set; } = [];

    /// <summary>The seeds must be resolved and dialled.</summary>
    public bool IsRedialDue { get; set; }

    /// <summary>The address of another live process with this node's name and a higher incarnation.</summary>
    public PeerAddress? NameLostTo { get; set; }

    /// <summary>The membership view must be rebuilt.</summary>
    public bool IsViewStale { get; set; }

    /// <summary>Returns the collected actions and clears them.</summary>
    public SwimActions Take()
    {
        var taken = (SwimActions)MemberwiseClone();
        (Sends, Changes, Rejections, AddressProblems, ReachedOnlyByHelper) = ([], [], [], [], []);
        (IsRedialDue, NameLostTo, IsViewStale) = (false, null, false);
        return taken;
    }
}
