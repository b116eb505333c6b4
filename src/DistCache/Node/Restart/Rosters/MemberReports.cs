using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Restart;

/// <summary>
/// The last report of each member, and the last report of this node that the member has answered. Not thread-safe:
/// <see cref="RosterKeeper"/> guards it.
/// </summary>
internal sealed class MemberReports(TimeProvider time)
{
    /// <summary>A report may arrive before the membership knows its sender. It is kept for this long.</summary>
    private static readonly TimeSpan StrangerLifetime = TimeSpan.FromSeconds(10);

    private readonly Dictionary<NodeIdentity, (RosterReport Report, ulong Answered, long At)> _known = [];

    /// <summary>Stores a report. False if a later one of the member is known.</summary>
    /// <param name="report">The member's report.</param>
    /// <param name="answeredNumber">The number of this node's report to which it is the reply; 0 if it is a request.</param>
    public bool Add(RosterReport report, ulong answeredNumber)
    {
        var known = _known.GetValueOrDefault(report.Sender);
        var isLatest = !(known.Report?.Number > report.Number);
        _known[report.Sender] = (isLatest ? report : known.Report!, Math.Max(known.Answered, answeredNumber), time.GetTimestamp());
        return isLatest;
    }

    public RosterReport? Of(Member member) => _known.GetValueOrDefault(member.Record.Identity).Report;

    public bool HasAnswered(Member member, ulong number) =>
        _known.TryGetValue(member.Record.Identity, out var known) && known.Answered >= number;

    /// <summary>Forgets the members that are gone. One that returns is asked again.</summary>
    public void Follow(MembershipView view)
    {
        foreach (var (identity, known) in _known.Where(known => !DepartedMembers.IsPresent(known.Key, view)).ToArray())
        {
            if (view.Find(identity.Name)?.Record.Identity == identity || time.GetElapsedTime(known.At) > StrangerLifetime)
            {
                _known.Remove(identity);
            }
        }
    }
}
