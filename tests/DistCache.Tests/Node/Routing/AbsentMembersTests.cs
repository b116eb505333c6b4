using DistCache.Membership;
using DistCache.Messaging;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Tests.Routing;

[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class AbsentMembersTests
{
    private static readonly Member Self = MemberOf("a", incarnation: 1, port: 1);
    private static readonly Member Other = MemberOf("b", incarnation: 2, port: 2);

    private readonly ManualTime _time = new();
    private readonly AbsentMembers _absent;

    public AbsentMembersTests() => _absent = new AbsentMembers(_time);

    private IReadOnlyList<AbsentMember> CutOff => _absent.FindCutOff().Members;

    [TestCase(MemberState.Alive, 300)]
    [TestCase(MemberState.Leaving, 30)]
    public void DeadMember_UntilItsLimit_MayBeCutOff(MemberState before, int seconds)
    {
        See(before, MemberState.Dead);
        _time.Advance(TimeSpan.FromSeconds(seconds - 1));
        See(MemberState.Dead);
        Assert.That(CutOff, Has.Count.EqualTo(1));

        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.That(CutOff, Is.Empty);
    }

    [Test]
    public void ReportedMember_OnceThisNodeSeesItDie_IsCutOffInTheSameRow()
    {
        var row = Track();
        See(MemberState.Suspect);
        Assert.That(CutOff, Is.Empty);

        See(MemberState.Dead);
        _absent.Release(row);
        Assert.That(CutOff, Is.EqualTo([row]));
    }

    [Test]
    public void ReportedMember_AfterItsRelease_IsForgotten()
    {
        var row = Track();
        _absent.MarkEnded(row);
        _absent.Release(row);

        Assert.That(Track(), Is.Not.SameAs(row));
        Assert.That(Track().State, Is.EqualTo(AbsenceState.Unconfirmed));
    }

    [Test]
    public void DeadMember_InALaterWait_IsUnconfirmedButNotCutOffAgain()
    {
        See(MemberState.Dead);
        _absent.MarkEnded(Track());
        _absent.Release(Track());

        Assert.That(Track().State, Is.EqualTo(AbsenceState.Unconfirmed));
        Assert.That(CutOff, Is.Empty);
    }

    [Test]
    public void MemberTakenForEnded_ThatReturnsAndDiesAgain_MayBeCutOffAgain()
    {
        See(MemberState.Dead);
        _absent.MarkEnded(Track());
        See(MemberState.Alive, MemberState.Dead);

        Assert.That(CutOff, Has.Count.EqualTo(1));
    }

    /// <summary>The member dies again before it is back in the slot map, so the wait for its slots still has the first row.</summary>
    [Test]
    public void AwaitedMember_ThatReturnsBrieflyAndIsThenGone_HasEndedInTheEarlierRowToo()
    {
        See(MemberState.Dead);
        var (awaited, unrelated) = (Track(), _absent.Track(new(NodeName.Parse("c"), 1), new("host", 3)));
        See(MemberState.Alive, MemberState.Dead);

        _absent.MarkGone(_absent.FindUndecided().Single(static row => row.Identity == Other.Record.Identity));

        Assert.That(awaited.State, Is.EqualTo(AbsenceState.Ended));
        Assert.That(unrelated.State, Is.EqualTo(AbsenceState.Unconfirmed));
    }

    [Test]
    public void Unresponsiveness_AgainOrAfterTheEnd_IsNoNews()
    {
        Assert.That(_absent.MarkUnresponsive(Track()), Is.True);
        Assert.That(_absent.MarkUnresponsive(Track()), Is.False);

        _absent.MarkEnded(Track());
        Assert.That(_absent.MarkUnresponsive(Track()), Is.False);
    }

    [Test]
    public void Absence_ThatHasJustEnded_IsReportedOnce([Values] bool hasReturned)
    {
        var cutOff = new CutOffMembers(_absent, _time);
        See(MemberState.Dead);
        if (hasReturned)
        {
            See(MemberState.Alive);
        }
        else
        {
            _absent.MarkEnded(Track());
        }

        Assert.That(cutOff.TakeReport(), Is.True);
        Assert.That(cutOff.TakeReport(), Is.False);
    }

    [TestCase("b", 2, 2, false)]
    [TestCase("b", 3, 9, true)]
    [TestCase("b", 1, 9, false)]
    [TestCase("c", 1, 2, true)]
    [TestCase("c", 3, 9, false)]
    public void LiveMember_AtTheAddressOrAsALaterIncarnation_ReplacesTheAbsentOne(string name, byte incarnation, int port, bool expected) =>
        Assert.That(Track().IsReplacedBy(MemberOf(name, incarnation, port)), Is.EqualTo(expected));

    private AbsentMember Track() => _absent.Track(Other.Record.Identity, Other.Address);

    private void See(params MemberState[] states)
    {
        foreach (var state in states)
        {
            _absent.Follow(new MembershipView(Self, [Self, Other with { Record = Other.Record with { State = state } }]));
        }
    }

    private static Member MemberOf(string name, byte incarnation, int port) =>
        new(new MemberRecord(new(NodeName.Parse(name), incarnation), 0, MemberState.Alive, new("host", port), "", 1), IsSettled: true);
}
