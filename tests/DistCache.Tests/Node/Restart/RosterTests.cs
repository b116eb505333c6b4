using DistCache.Protocol;
using DistCache.Restart;
using static DistCache.Tests.Restart.SampleRoster;

namespace DistCache.Tests.Restart;

internal sealed class RosterTests
{
    [Test]
    public void Merge_OfFilesIntoANewNode_MakesItsRosterIncomplete()
    {
        var roster = Complete(horizon: 0, Running('x'));
        roster.Merge([Away('a'), Away('b')], At(50), isComplete: false);
        Assert.That((roster.IsComplete, roster.Horizon, SetsOf(roster)), Is.EqualTo((false, At(50), "abx")));
    }

    [Test]
    public void Merge_OfANewNodeIntoAWaitingOne_ChangesNothing()
    {
        var roster = Waiting(horizon: 50, Away('a'), Away('b'));
        roster.Merge([Running('x')], horizon: 0, isComplete: true);
        Assert.That((roster.IsComplete, roster.Horizon, SetsOf(roster)), Is.EqualTo((false, At(50), "ab")));
    }

    [Test]
    public void Reported_AfterAMergeBeyondTheLimit_FitsIntoAMessage()
    {
        var roster = Complete(horizon: 0, Running('x'));
        roster.Merge(
            [.. Enumerable.Range(1_000, RosterReport.MaximumSets).Select(static i => Away('a', i) with { Set = (ulong)i })],
            0,
            true
        );
        Assert.That(roster.Entries.Except(roster.Reported).Select(static entry => entry.Set), Is.EqualTo(new[] { 1_000 }));
    }

    /// <summary>Otherwise two nodes that died a week ago would vouch for each other.</summary>
    [Test]
    public void Merge_OfTwoWaitingNodes_StaysIncomplete_WithAllSetsAndTheHigherHorizon()
    {
        var roster = Waiting(horizon: 50, Away('a'), Away('b'));
        roster.Merge([Away('b'), Away('c')], At(40), isComplete: false);
        Assert.That((roster.IsComplete, roster.Horizon, SetsOf(roster)), Is.EqualTo((false, At(50), "abc")));
    }

    [Test]
    public void Merge_OfOldFilesIntoARunningCluster_TakesOnlyTheirReleases()
    {
        var roster = Complete(horizon: 60, Running('x'), Away('a'));
        roster.Merge([Away('a') with { State = FileSetState.Released }, Away('b')], At(90), isComplete: false);
        Assert.That((roster.IsComplete, roster.Horizon, SetsOf(roster)), Is.EqualTo((true, At(60), "ax")));
        Assert.That(roster.Entries.Single(static entry => entry.Set == 'a').State, Is.EqualTo(FileSetState.Released));
    }

    [TestCase(60, 'z', "xyz")]
    [TestCase(0, 'a', "axy")]
    public void Merge_OfAClusterThatHasAHorizonOrKnowsTheFiles_ReplacesWhatAWaitingNodeAwaits(int horizon, char known, string sets)
    {
        var roster = Waiting(horizon: 90, Away('a'), Away('b'), Running('y'));
        roster.Merge([Running('x'), Away(known)], At(horizon), isComplete: true);
        Assert.That((roster.IsComplete, roster.Horizon, SetsOf(roster)), Is.EqualTo((true, At(horizon), sets)));
    }

    [Test]
    public void Merge_OfTwoReportsOfOneAbsence_KeepsTheMoreCautiousFacts_InEitherOrder() =>
        AssertMerged(
            Away('a') with
            {
                State = FileSetState.Covered,
                AwayMilliseconds = 9_000,
                Copies = 1,
                MustLoad = true,
            },
            Away('a', 102),
            Away('a', 102) with
            {
                State = FileSetState.Covered,
                AwayMilliseconds = 9_000,
                Copies = 1,
                MustLoad = true,
            }
        );

    [Test]
    public void Merge_OfALaterSighting_ForgetsTheEarlierAbsence() =>
        AssertMerged(Away('a') with { State = FileSetState.Covered, AwayMilliseconds = 9_000 }, Away('a', 200), Away('a', 200));

    [Test]
    public void Merge_OfALaterSighting_KeepsAFinalState([Values(FileSetState.Released, FileSetState.Outvoted)] FileSetState state) =>
        AssertMerged(Away('a') with { State = state }, Away('a', 200), Away('a', 200) with { State = state });

    /// <summary>A lower-case letter is a set that is needed, a capital one a set whose entries the others had taken over.</summary>
    [TestCase("", "", true, true)]
    [TestCase("abc", "abc", true, true)]
    [TestCase("abc", "ab", false, true)]
    [TestCase("abc", "a", false, false)]
    [TestCase("ab", "a", false, false)]
    [TestCase("abcd", "ab", false, false)]
    [TestCase("abC", "ab", true, true)]
    [TestCase("abC", "aC", false, true)]
    [TestCase("abCD", "aC", false, false)]
    [TestCase("aBC", "BC", false, false)]
    [TestCase("aB", "a", true, true)]
    [TestCase("aBC", "a", false, false)]
    [TestCase("aBC", "aB", true, true)]
    [TestCase("abCD", "ab", true, true)]
    [TestCase("abCDE", "ab", false, false)]
    [TestCase("abCDE", "abC", true, true)]
    public void HasQuorum_NeedsAllAtFirst_AndLaterMoreThanHalf(string sets, string back, bool atFirst, bool later)
    {
        var view = View(
            back,
            [.. sets.Select(static name => Away(name) with { State = char.IsUpper(name) ? FileSetState.Covered : FileSetState.Needed })]
        );
        Assert.That((view.HasQuorum(acceptsMajority: false), view.HasQuorum(acceptsMajority: true)), Is.EqualTo((atFirst, later)));
    }

    [Test]
    public void HasQuorum_IgnoresSetsThatRun_AreReleased_OrWereOnlyWaiting() =>
        Assert.That(
            View("a", Away('a'), Running('b'), Away('c') with { State = FileSetState.Released }, Away('d') with { Votes = false })
                .HasQuorum(acceptsMajority: false),
            Is.True
        );

    [Test]
    public void HasQuorum_CountsTheSetsOfOneFolderOnce() =>
        Assert.That(View("ax", Away('a'), Away('x', 200) with { Folder = 'a' }, Away('b')).HasQuorum(acceptsMajority: true), Is.False);

    [Test]
    public void HasQuorum_WithAnOldCopyOfAFolder_DoesNotCountIt() =>
        Assert.That(View("a", Away('a'), Away('x', 200) with { Folder = 'a' }).HasQuorum(acceptsMajority: true), Is.False);

    [Test]
    public void HasQuorum_MatchesByIdAndNotByName() =>
        Assert.That(View("a", Away('a'), Away('b') with { Node = Away('a').Node }).HasQuorum(acceptsMajority: true), Is.False);

    private static void AssertMerged(RosterEntry one, RosterEntry other, RosterEntry expected)
    {
        foreach (var (own, theirs) in (ReadOnlySpan<(RosterEntry, RosterEntry)>)[(one, other), (other, one)])
        {
            var roster = Complete(horizon: 0, own);
            roster.Merge([theirs], horizon: 0, isComplete: true);
            Assert.That(roster.Entries.Single(), Is.EqualTo(expected));
        }
    }

    private static Roster Complete(int horizon, params RosterEntry[] entries)
    {
        var roster = new Roster();
        roster.Merge(entries, At(horizon), isComplete: true);
        return roster;
    }

    private static Roster Waiting(int horizon, params RosterEntry[] entries)
    {
        var roster = new Roster();
        roster.Merge(entries, At(horizon), isComplete: false);
        return roster;
    }

    private static string SetsOf(Roster roster) => string.Concat(roster.Entries.Select(static entry => (char)entry.Set).Order());

    private static RosterView View(string back, params RosterEntry[] entries) =>
        new(entries, Horizon: 0, IsComplete: false, [.. back.Select(static name => Found(name))]);
}
