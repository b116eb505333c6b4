using DistCache.Persistence;
using DistCache.Protocol;

namespace DistCache.Tests.Persistence;

internal sealed class RestartRuleTests
{
    [Test]
    public void AllMembersStart_FilesCount() => Assert.That(Decide(File("a", 0, "a", "b"), [File("b", 0, "a", "b")]).Counts, Is.True);

    [Test]
    public void SingleNode_FilesCount() => Assert.That(Decide(File("a", 0, "a"), []).Counts, Is.True);

    [Test]
    public void MemberIsRunning_FilesDoNotCount() =>
        Assert.That(
            Decide(File("a", 0, "a", "b"), [new StartStateReply(StartPhase.Finished, Name("b"), 0, [])]),
            Is.EqualTo(new RestartDecision(false, "b is running already and has the present entries"))
        );

    [Test]
    public void MemberIsMissing_IsWaitedFor_ThenMoreThanHalfAreEnough()
    {
        StartStateReply[] others = [File("b", 0, "a", "b", "c")];
        Assert.That(Decide(File("a", 0, "a", "b", "c"), others).Counts, Is.Null);
        Assert.That(Decide(File("a", 0, "a", "b", "c"), others, isTimeUp: true).Counts, Is.True);
        Assert.That(Decide(File("a", 0, "a", "b"), [], isTimeUp: true).Counts, Is.False, "Half of them are not enough.");
        Assert.That(
            Decide(File("a", 0, "a", "b", "c"), [File("b", 0, "a", "b", "c") with { Phase = StartPhase.Reading }]).Counts,
            Is.True,
            "The other one has decided."
        );
    }

    /// <summary>It may have gone on after this node, and removed entries that this one still has.</summary>
    [Test]
    public void MemberWithoutFiles_CountsAsMissing_AndIsNotWaitedFor()
    {
        var empty = new StartStateReply(StartPhase.Empty, Name("b"), 0, []);
        Assert.That(Decide(File("a", 0, "a", "b"), [empty]).Counts, Is.False);
        Assert.That(Decide(File("a", 0, "a", "b", "c"), [empty, File("c", 0, "a", "b", "c")]).Counts, Is.True);
    }

    /// <summary>Two nodes that decide one after the other see the same.</summary>
    [Test]
    public void MemberWhoseFilesDoNotCount_HadSome() =>
        Assert.That(Decide(File("a", 0, "a", "b"), [File("b", 60, "a", "b") with { Phase = StartPhase.Empty }]).Counts, Is.True);

    /// <summary>It went on for a minute after the others, and removed entries that they still have.</summary>
    [Test]
    public void FilesThatEndEarlier_ThanThoseOfAMemberThatStartsEmpty_DoNotCount() =>
        Assert.That(
            Decide(
                File("a", 60, "a", "b", "c"),
                [File("b", 60, "a", "b", "c"), File("c", 0, "c", "d", "e") with { Phase = StartPhase.Empty }],
                isTimeUp: true
            ).Counts,
            Is.False
        );

    /// <summary>The member names another one that this node has forgotten, and that may have later entries.</summary>
    [Test]
    public void MissingMember_ThatOnlyAnotherFileNames_IsWaitedFor() =>
        Assert.That(Decide(File("a", 0, "a", "b"), [File("b", 0, "a", "b", "c")]).Counts, Is.Null);

    [TestCase(49, true)]
    [TestCase(50, false)]
    public void FilesThatEndEarlier_CountForLessThan50Seconds(int seconds, bool counts) =>
        Assert.That(Decide(File("a", seconds, "a", "b"), [File("b", 0, "a", "b")]).Counts, Is.EqualTo(counts));

    [Test]
    public void SidesOfAPartition_OnlyTheLargerCounts()
    {
        var (alone, pair) = (File("a", 0, "a"), File("b", 0, "b", "c"));
        Assert.That(Decide(alone, [pair, File("c", 0, "b", "c")]).Counts, Is.False);
        Assert.That(Decide(pair, [alone, File("c", 0, "b", "c")]).Counts, Is.True);
    }

    /// <summary>Without Cluster.NodeName containers often have other addresses, and so other names, after a restart.</summary>
    [Test]
    public void NodesWithNewNames_AreKnownByThoseInTheirFiles() =>
        Assert.That(
            RestartRule.Decide(Name("x"), File("a", 0, "a", "b"), [(Name("y"), File("b", 0, "a", "b"))], isTimeUp: false).Counts,
            Is.True
        );

    [Test]
    public void MemberThatHasNotAnswered_OrStillChecksItsFiles_IsWaitedFor([Values] bool hasAnswered)
    {
        (NodeName, StartStateReply?)[] others =
        [
            (Name("b"), hasAnswered ? new StartStateReply(StartPhase.Deciding, Name("b"), 0, []) : null),
        ];
        Assert.That(RestartRule.Decide(Name("a"), File("a", 0, "a"), others, isTimeUp: false).Counts, Is.Null);
        Assert.That(RestartRule.Decide(Name("a"), File("a", 0, "a"), others, isTimeUp: true).Counts, Is.True);
    }

    private static RestartDecision Decide(StartStateReply own, StartStateReply[] others, bool isTimeUp = false) =>
        RestartRule.Decide(own.SavedName, own, [.. others.Select(static other => (other.SavedName, (StartStateReply?)other))], isTimeUp);

    private static StartStateReply File(string name, int ageSeconds, params string[] members) =>
        new(StartPhase.Deciding, Name(name), 1_000 * ageSeconds, [.. members.Select(Name)]);

    private static NodeName Name(string name) => NodeName.Parse(name);
}
