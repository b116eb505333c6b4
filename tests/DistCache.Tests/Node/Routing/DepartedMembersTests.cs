using DistCache.Entries;
using DistCache.Membership;
using DistCache.Partitioning;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Tests.Routing;

/// <summary>Who is away, for how long, and who comes back too late; as one node sees it, and as it tells others.</summary>
public sealed class DepartedMembersTests
{
    private static readonly NodeIdentity Self = Identity("self");
    private static readonly NodeIdentity Other = Identity("other");
    private static readonly NodeIdentity Away = Identity("away");

    private readonly ManualTime _time = new();

    /// <summary>The age of an absence is what is told, however long each of both remembers removals.</summary>
    [TestCase(8, 1)]
    [TestCase(1, 8)]
    public void Absence_ToldToOneWithAnotherLifetime_IsAsLongThere(double tellersHours, double hearersHours)
    {
        var (teller, hearer) = (Of(tellersHours), Of(hearersHours));
        teller.Admit(ViewOf(MemberState.Dead));
        Live(TimeSpan.FromMinutes(30), teller, hearer);
        Tell(teller, hearer);
        Assert.That(hearer.IsNone, Is.False, "it may come back");

        var back = ViewOf(MemberState.Alive);
        Assert.That(hearer.Admit(back), Is.SameAs(back), "half an hour is not too long");
    }

    /// <summary>Where one node forgets removals after an hour, nobody may come back after that.</summary>
    [TestCase(50, false)]
    [TestCase(54, true)]
    public void ShortestLifetime_CountsForAll(int minutes, bool isTooLate)
    {
        var (shortLived, longLived) = (Of(1), Of(8));
        Tell(shortLived, longLived);
        longLived.Admit(ViewOf(MemberState.Dead));
        Live(TimeSpan.FromMinutes(minutes), longLived);
        longLived.Admit(ViewOf(MemberState.Alive));
        Assert.That(longLived.IsStale(Away), Is.EqualTo(isTooLate));
    }

    [Test]
    public void Absence_ThatIsLongOver_IsNotAwaitedAgainByANewcomer()
    {
        var teller = Of(1);
        teller.Admit(ViewOf(MemberState.Dead));
        Live(TimeSpan.FromHours(2), teller);
        var newcomer = Of(1);
        Tell(teller, newcomer);
        newcomer.Admit(ViewOf(MemberState.Dead));
        Assert.That(newcomer.IsNone, Is.True);

        newcomer.Admit(ViewOf(MemberState.Alive));
        Assert.That(newcomer.IsStale(Away), Is.True);
    }

    /// <summary>An answer from before lifetimes were told.</summary>
    [Test]
    public void Absence_ToldWithoutALifetime_IsTakenForOneOfTheSame()
    {
        var hearer = Of(1);
        hearer.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), [new DepartedMember(Away, 60_000)], IsImportComplete: true),
            _time.GetTimestamp(),
            RoutingOf(),
            ViewOf(MemberState.Dead)
        );
        Live(TimeSpan.FromSeconds(50), hearer);
        Assert.That(hearer.Report(Self).Missing.Single().IsTooLate, Is.False);
        Live(TimeSpan.FromSeconds(11), hearer);
        Assert.That(hearer.Report(Self).Missing.Single().IsTooLate, Is.True);
    }

    /// <summary>A lifetime that no node can have been given would make strangers of everybody who is away for a moment.</summary>
    [Test]
    public void Lifetime_ThatIsShorterThanAllowed_IsNotBelieved()
    {
        var hearer = Of(1);
        hearer.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true, TimeSpan.FromSeconds(1)),
            _time.GetTimestamp(),
            RoutingOf(),
            ViewOf(MemberState.Alive)
        );
        Assert.That(hearer.Report(Self).TombstoneLifetime, Is.EqualTo(TimeSpan.FromHours(1)));
    }

    [TestCase(10, true)]
    [TestCase(60, false)]
    public void Standstill_OfLessThanAQuarterMinute_CountsAsTimeThatPassed(int seconds, bool isTooLate)
    {
        var absences = Of(1);
        absences.Admit(ViewOf(MemberState.Dead));
        Live(TimeSpan.FromMinutes(52.5) - TimeSpan.FromSeconds(10), absences);
        _time.Advance(TimeSpan.FromSeconds(seconds));
        absences.Admit(ViewOf(MemberState.Alive));
        Assert.That(absences.IsStale(Away), Is.EqualTo(isTooLate));
    }

    /// <summary>It is unsure until all that it knew have spoken, and has no claim against those who say that it was away for too long.</summary>
    [Test]
    public void Standstill_OfHours_MakesUnsureUntilEverybodySpoke()
    {
        var absences = Of(1);
        absences.RecordPause(TimeSpan.FromMinutes(8), ViewOf(MemberState.Alive));
        Assert.That(absences.IsDataPossiblyStale, Is.False, "removals live longer than that everywhere");

        absences.RecordPause(TimeSpan.FromHours(8), ViewOf(MemberState.Alive));
        Assert.That(absences.IsDataPossiblyStale, Is.True);
        Assert.That(absences.Report(Self).Missing, Is.EqualTo(new[] { new DepartedMember(Self, 0) }), "it names itself");

        Assert.That(
            absences.Merge(
                Other,
                new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true),
                _time.GetTimestamp(),
                RoutingOf(),
                ViewOf(MemberState.Alive)
            ),
            Is.True
        );
        absences.Admit(ViewOf(MemberState.Alive));
        Assert.That((absences.IsDataPossiblyStale, SaysItWasAway(absences)), Is.EqualTo((true, true)), "one has not spoken");

        absences.Admit(ViewOf(MemberState.Dead));
        Assert.That(
            (absences.IsDataPossiblyStale, SaysItWasAway(absences)),
            Is.EqualTo((false, true)),
            "one has not spoken, but is not here"
        );

        Live(TimeSpan.FromMinutes(52.5), absences);
        Assert.That(
            (absences.IsDataPossiblyStale, SaysItWasAway(absences)),
            Is.EqualTo((false, false)),
            "it has gone on for as long as anybody"
        );
    }

    [Test]
    public void Standstill_ThatAMemberWentOnWithout_LeavesItUnsure()
    {
        var absences = Of(1);
        absences.RecordPause(TimeSpan.FromHours(8), ViewOf(MemberState.Alive));
        var report = new SlotInventoryReply(0, new SlotSet(), [new DepartedMember(Self, 0)], IsImportComplete: true);
        Assert.That(absences.Merge(Other, report, _time.GetTimestamp(), RoutingOf(), ViewOf(MemberState.Alive)), Is.True);
        Assert.That(
            absences.Merge(
                Away,
                new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true),
                _time.GetTimestamp(),
                RoutingOf(),
                ViewOf(MemberState.Alive)
            ),
            Is.True
        );
        absences.Admit(ViewOf(MemberState.Alive));
        Assert.That((absences.IsDataPossiblyStale, absences.IsStale(Other)), Is.EqualTo((true, true)));

        absences.Reset([]);
        absences.Admit(ViewOf(MemberState.Dead, MemberState.Dead));
        Assert.That(absences.IsDataPossiblyStale, Is.True, "it still holds what it held");

        absences.EndReset();
        Assert.That((absences.IsDataPossiblyStale, SaysItWasAway(absences)), Is.EqualTo((false, false)));
    }

    [Test]
    public void Standstill_OfOneWhoseMembersAreGoneSinceAnEarlierOne_LeavesItSure()
    {
        var absences = Of(1);
        absences.RecordPause(TimeSpan.FromHours(8), ViewOf(MemberState.Dead));
        Assert.That(absences.IsDataPossiblyStale, Is.True);

        absences.Admit(ViewOf(MemberState.Dead, MemberState.Dead));
        absences.RecordPause(TimeSpan.FromHours(8), ViewOf(MemberState.Dead, MemberState.Dead));
        Assert.That(absences.IsDataPossiblyStale, Is.False, "there is nobody to ask");
    }

    /// <summary>Only with the time before and after it, in which this node wrote, was it away for too long.</summary>
    [Test]
    public void Standstill_ShorterThanTheLifetime_IsDoubtedButNoReasonToYield()
    {
        var absences = Of(1);
        absences.RecordPause(TimeSpan.FromMinutes(20), ViewOf(MemberState.Alive));
        Assert.That((absences.IsDataPossiblyStale, SaysItWasAway(absences)), Is.EqualTo((true, false)));
        Assert.That(absences.Report(Self).Missing, Is.Empty);

        var report = new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true, TimeSpan.FromMinutes(20));
        absences.Merge(Other, report, _time.GetTimestamp(), RoutingOf(), ViewOf(MemberState.Alive));
        Assert.That(SaysItWasAway(absences), Is.True, "some forget removals earlier");
    }

    /// <summary>Who answered before says nothing of what he did meanwhile.</summary>
    [Test]
    public void Answer_ToAQuestionOfBeforeTheStandstill_LeavesUnsure()
    {
        var absences = Of(1);
        var askedAt = _time.GetTimestamp();
        Live(TimeSpan.FromSeconds(1), absences);
        absences.RecordPause(TimeSpan.FromHours(8), ViewOf(MemberState.Dead));
        absences.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true),
            askedAt,
            RoutingOf(),
            ViewOf(MemberState.Dead)
        );
        absences.Admit(ViewOf(MemberState.Dead));
        Assert.That(absences.IsDataPossiblyStale, Is.True);

        absences.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true),
            _time.GetTimestamp(),
            RoutingOf(),
            ViewOf(MemberState.Dead)
        );
        absences.Admit(ViewOf(MemberState.Dead));
        Assert.That(absences.IsDataPossiblyStale, Is.False);
    }

    /// <summary>A stranger's word counts for nothing, so it is not waited for.</summary>
    [Test]
    public void Standstill_OfOneThatKnewAStranger_DoesNotWaitForIt()
    {
        var absences = Of(1);
        absences.Admit(ViewOf(MemberState.Dead));
        Live(TimeSpan.FromMinutes(53), absences);
        absences.Admit(ViewOf(MemberState.Alive));
        absences.RecordPause(TimeSpan.FromHours(8), ViewOf(MemberState.Alive));
        Assert.That(absences.IsDataPossiblyStale, Is.True);

        absences.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), [], IsImportComplete: true),
            _time.GetTimestamp(),
            RoutingOf(),
            ViewOf(MemberState.Alive)
        );
        absences.Admit(ViewOf(MemberState.Alive));
        Assert.That((absences.IsDataPossiblyStale, SaysItWasAway(absences), absences.IsStale(Away)), Is.EqualTo((false, false, true)));
    }

    /// <summary>What it says of itself is no news about who is a stranger.</summary>
    [Test]
    public void MemberThatNamesItself_IsNoStranger()
    {
        var absences = Of(1);
        absences.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), [new DepartedMember(Other, 0)], IsImportComplete: true),
            _time.GetTimestamp(),
            RoutingOf(),
            ViewOf(MemberState.Alive)
        );
        var view = ViewOf(MemberState.Alive);
        Assert.That(absences.Admit(view), Is.SameAs(view));
    }

    /// <summary>Of two sides that meet each says of the other's members that they come too late: which of the two is meant depends on whose word it is.</summary>
    [TestCase(true, false, true, TestName = "TooLateMember_ByTheWordOfOneOfThisSide_IsTheStranger")]
    [TestCase(false, true, false, TestName = "TooLateMember_OfThisSideByANewcomersWord_MakesTheNewcomerAStranger")]
    public void TooLateMember_OfTheTable_IsJudgedByWhoSaysIt(bool isOfTheTable, bool isOtherAStranger, bool isAwayAStranger)
    {
        var absences = Of(1);
        var report = new SlotInventoryReply(0, new SlotSet(), [new DepartedMember(Away, 0)], IsImportComplete: true);
        var routing = isOfTheTable ? RoutingOf(Self, Other, Away) : RoutingOf(Self, Away);
        Assert.That(absences.Merge(Other, report, _time.GetTimestamp(), routing, ViewOf(MemberState.Alive)), Is.True);
        absences.Admit(ViewOf(MemberState.Alive));
        Assert.That((absences.IsStale(Other), absences.IsStale(Away)), Is.EqualTo((isOtherAStranger, isAwayAStranger)));
    }

    [Test]
    public void SmallerSide_YieldsOnceItHasLostTenRoundsInSuccession()
    {
        var (departed, view) = MeetStaleMembers();
        var told = new Dictionary<NodeIdentity, SlotInventoryReply> { [Other] = Answer(slotMapHash: 1), [Away] = Answer(slotMapHash: 1) };
        for (var round = 1; round < 20; round++)
        {
            // In the tenth round no member answers.
            Assert.That(
                departed.FindWinner(round == 10 ? new Dictionary<NodeIdentity, SlotInventoryReply>() : told, view),
                Is.Null,
                $"round {round}"
            );
        }

        Assert.That(departed.FindWinner(told, view), Is.EquivalentTo(new[] { Other, Away }));
    }

    [Test]
    public void StaleMembers_WithDifferentSlotMaps_AreTwoSides()
    {
        var (departed, view) = MeetStaleMembers();
        var told = new Dictionary<NodeIdentity, SlotInventoryReply> { [Other] = Answer(slotMapHash: 1), [Away] = Answer(slotMapHash: 2) };
        var rounds = Enumerable.Range(0, 10).Select(_ => departed.FindWinner(told, view)).ToList();
        Assert.That(rounds[^1], Is.EqualTo(new[] { Away }), "of equal sides the smallest name decides");
    }

    [Test]
    public void StaleMember_ThatSaysItWasPaused_IsNoSide()
    {
        var (departed, view) = MeetStaleMembers();
        var told = new Dictionary<NodeIdentity, SlotInventoryReply> { [Away] = Answer(slotMapHash: 1, new DepartedMember(Away, 0)) };
        Assert.That(Enumerable.Range(0, 30).Select(_ => departed.FindWinner(told, view)), Is.All.Null);
    }

    [Test]
    public void PausedNode_YieldsAtOnceToMembersThatWentOn()
    {
        var departed = Of(1);
        var view = ViewOf(MemberState.Alive);
        departed.RecordPause(TimeSpan.FromHours(8), view);
        var answer = Answer(slotMapHash: 1, new DepartedMember(Self, 0));
        departed.Merge(Other, answer, _time.GetTimestamp(), RoutingOf(), view);
        Assert.That(
            departed.FindWinner(new Dictionary<NodeIdentity, SlotInventoryReply> { [Other] = answer }, view),
            Is.EqualTo(new[] { Other })
        );
    }

    /// <summary>Both other members return after they were away for too long.</summary>
    private (DepartedMembers Departed, MembershipView View) MeetStaleMembers()
    {
        var departed = Of(1);
        departed.Admit(ViewOf(MemberState.Dead, MemberState.Dead));
        Live(TimeSpan.FromMinutes(53), departed);
        var view = ViewOf(MemberState.Alive);
        departed.Admit(view);
        return (departed, view);
    }

    private static SlotInventoryReply Answer(ulong slotMapHash, params DepartedMember[] missing) =>
        new(slotMapHash, new SlotSet(), missing, IsImportComplete: true);

    /// <summary>After a long pause a node tells the others that it was away for too long, until all of them have answered.</summary>
    private static bool SaysItWasAway(DepartedMembers absences) => absences.Report(Self).Missing.Contains(new DepartedMember(Self, 0));

    private DepartedMembers Of(double hours) => new(_time, TimeSpan.FromHours(hours));

    /// <summary>Time passes, and they run.</summary>
    private void Live(TimeSpan duration, params DepartedMembers[] all)
    {
        for (var left = duration; left > TimeSpan.Zero; left -= TimeSpan.FromSeconds(1))
        {
            _time.Advance(TimeSpan.FromSeconds(1));
            Array.ForEach(all, static absences => absences.RecordHeartbeat());
        }
    }

    private void Tell(DepartedMembers teller, DepartedMembers hearer)
    {
        var (missing, lifetime) = teller.Report(Other);
        hearer.Merge(
            Other,
            new SlotInventoryReply(0, new SlotSet(), missing, IsImportComplete: true, lifetime),
            _time.GetTimestamp(),
            RoutingOf(),
            ViewOf(MemberState.Dead)
        );
    }

    private static NodeIdentity Identity(string name) => new(NodeName.Parse(name), 1);

    private static RoutingSnapshot RoutingOf() => RoutingOf(Self, Other, Away);

    private static RoutingSnapshot RoutingOf(params NodeIdentity[] table) =>
        new(
            ViewOf(MemberState.Alive),
            SlotMap.Build([.. table.Select(static node => new RingNode(node.Name, ""))], 1),
            SlotImportState.Nothing()
        );

    private static MembershipView ViewOf(MemberState away, MemberState other = MemberState.Alive)
    {
        var members = new[] { (Self, MemberState.Alive), (Other, other), (Away, away) }
            .Select(member => new Member(
                new MemberRecord(member.Item1, 0, member.Item2, new PeerAddress(member.Item1.Name.ToString(), 1), "", 1),
                IsSettled: true
            ))
            .OrderBy(member => member.Name)
            .ToArray();
        return new MembershipView(members.First(member => member.Name == Self.Name), [.. members]);
    }
}
