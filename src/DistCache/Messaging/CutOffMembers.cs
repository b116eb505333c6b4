using DistCache.Guarding;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Messaging;

/// <summary>
/// The members that were declared dead but may only be cut off. Such a member can still publish and write, and nothing of that arrives
/// here. It stops counting when it returns, when it is known to have ended, or after <see cref="LongestAbsence"/>.
/// </summary>
/// <remarks>
/// This class follows the members even while nothing subscribes, so that an absence is timed from the death and not from a later
/// subscription.
/// </remarks>
internal sealed class CutOffMembers
{
    /// <summary>
    /// A machine that is switched off looks like one that is cut off. Without a limit, subscribers would drop what they keep for as long as
    /// the dead member is remembered, which is an hour.
    /// </summary>
    private static readonly TimeSpan LongestAbsence = TimeSpan.FromMinutes(5);

    /// <summary>The limit for a member that had announced its leave. A host ends its process after this time by default.</summary>
    private static readonly TimeSpan LongestAbsenceWhileLeaving = TimeSpan.FromSeconds(30);

    /// <summary>Less than the time between two calls of <see cref="AskWhetherEnded"/>, so that requests do not pile up.</summary>
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromMilliseconds(600);

    /// <summary>Longer than the time between two reports. An absence that ended earlier than this concerns no current subscriber.</summary>
    private static readonly TimeSpan LongestUnreportedEnd = TimeSpan.FromSeconds(3);

    private readonly Lock _lock = new();
    private readonly RoutingManager _routingManager;
    private readonly PeerClient _peerClient;
    private readonly TimeProvider _time;
    private Dictionary<NodeIdentity, Absence> _dead = [];
    private HashSet<NodeIdentity> _leaving = [];

    /// <summary>When the last absence ended, because the member returned or its process has ended; null if that is reported.</summary>
    private long? _endedAt;

    public CutOffMembers(RoutingManager routingManager, PeerClient peerClient, TimeProvider time)
    {
        (_routingManager, _peerClient, _time) = (routingManager, peerClient, time);
        routingManager.RoutingChanged += Follow;
    }

    /// <summary>
    /// Whether any member may have been cut off since the last call. A member that has returned or ended meanwhile counts too.
    /// </summary>
    public bool TakeReport()
    {
        lock (_lock)
        {
            var hasEnded = _endedAt is { } endedAt && _time.GetElapsedTime(endedAt) < LongestUnreportedEnd;
            _endedAt = null;
            return hasEnded || _dead.Values.Any(IsCutOff);
        }
    }

    /// <summary>Asks at the address of each such member whether its process has ended. Does not wait for the answers.</summary>
    public void AskWhetherEnded() => Array.ForEach(Current(), absence => AskAsync(absence).Forget());

    /// <summary>The node stops.</summary>
    public void Close() => _routingManager.RoutingChanged -= Follow;

    /// <summary>The view has one incarnation of each name, so a member that has restarted is no longer among the dead.</summary>
    private void Follow()
    {
        lock (_lock)
        {
            var members = _routingManager.Members.Members.Select(static member => member.Record).ToArray();
            var before = _dead;
            _dead = members
                .Where(static member => member.State == MemberState.Dead)
                .ToDictionary(
                    static member => member.Identity,
                    member => _dead.GetValueOrDefault(member.Identity) ?? BeginAbsenceLocked(member)
                );
            if (before.Any(absence => IsCutOff(absence.Value) && !_dead.ContainsKey(absence.Key)))
            {
                _endedAt = _time.GetTimestamp();
            }

            _leaving = [.. members.Where(static member => member.State == MemberState.Leaving).Select(static member => member.Identity)];
        }
    }

    private Absence BeginAbsenceLocked(MemberRecord member) =>
        new(member, _time.GetTimestamp(), _leaving.Contains(member.Identity) ? LongestAbsenceWhileLeaving : LongestAbsence);

    private Absence[] Current()
    {
        lock (_lock)
        {
            return [.. _dead.Values.Where(IsCutOff)];
        }
    }

    private bool IsCutOff(Absence absence) => !absence.HasEnded && _time.GetElapsedTime(absence.Since) < absence.Limit;

    /// <summary>
    /// An empty exchange changes nothing at its receiver, and goes over the connection on which the membership looks for dead members
    /// anyway. The process has ended if nothing listens at its address, or if another node or a later incarnation answers there.
    /// </summary>
    private async Task AskAsync(Absence absence)
    {
        var member = absence.Member;
        var reply = await _peerClient
            .SendAsync(member.Address, new ExchangeRequest([]), AnswerTimeout, CancellationToken.None)
            .ConfigureAwait(false);
        if (
            Prober.IsRefusal(member.Identity, reply)
            || (reply is ExchangeReply { Members: [var answering, ..] } && answering.Identity != member.Identity)
        )
        {
            lock (_lock)
            {
                (absence.HasEnded, _endedAt) = (true, _time.GetTimestamp());
            }
        }
    }

    /// <param name="Member">The dead member.</param>
    /// <param name="Since">The timestamp at which this node learned of the death.</param>
    /// <param name="Limit">For how long the member counts as cut off.</param>
    private sealed record Absence(MemberRecord Member, long Since, TimeSpan Limit)
    {
        public bool HasEnded { get; set; }
    }
}
