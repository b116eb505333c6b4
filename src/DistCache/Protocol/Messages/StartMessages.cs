namespace DistCache.Protocol;

/// <summary>How far a member is with its start.</summary>
internal enum StartPhase : byte
{
    /// <summary>The start is finished: the member answers reads.</summary>
    Finished,

    /// <summary>The member checks its files, or does not know yet whether they count.</summary>
    Deciding,

    /// <summary>The member's files count, and it reads them.</summary>
    Reading,

    /// <summary>The member has read its files, and waits for the others.</summary>
    Read,

    /// <summary>The member starts empty, and waits for the others.</summary>
    Empty,
}

/// <summary>Asks a member how far it is with its start, and what its files say.</summary>
internal sealed record StartStateRequest : PeerRequest
{
    public static readonly StartStateRequest Instance = new();

    public override PeerChannel Channel => PeerChannel.Control;
}

/// <summary>The reply.</summary>
/// <param name="Phase">How far the sender is.</param>
/// <param name="SavedName">The name that the sender had when it wrote its files; its present one without files.</param>
/// <param name="AgeMilliseconds">How long ago that was, by the sender's own clock, so that wrong clocks do not matter.</param>
/// <param name="SavedMembers">The members that were alive then; empty without files.</param>
internal sealed record StartStateReply(StartPhase Phase, NodeName SavedName, long AgeMilliseconds, IReadOnlyList<NodeName> SavedMembers)
    : PeerReply
{
    /// <summary>The sender does not know yet what its files say.</summary>
    public bool IsChecking => Phase == StartPhase.Deciding && SavedMembers.Count == 0;
}

/// <summary>
/// Asks a member to write all entries to its disk, because the whole cluster is about to stop, and whether that is done. Sent again until it is.
/// </summary>
/// <param name="Number">The clock of the node that asks. A higher number asks for later entries.</param>
internal sealed record SaveRequest(ulong Number) : PeerRequest
{
    /// <summary>The number that takes the last request back, because a member cannot save its entries.</summary>
    public const ulong Cancelled = 0;

    public override PeerChannel Channel => PeerChannel.Control;
}

/// <summary>The reply.</summary>
/// <param name="IsDone">The entries are written and synced.</param>
/// <param name="Problem">Why they cannot be written; empty if they can.</param>
internal sealed record SaveReply(bool IsDone, string Problem) : PeerReply
{
    /// <summary>The request was taken back, by another caller too. Only a higher number begins a new save, so that a request that arrives late does not.</summary>
    public static readonly SaveReply TakenBack = new(IsDone: false, "taken back");
}
