namespace DistCache.ClusterTests;

/// <summary>A hub method on the first of three nodes awaits the result of a client of the second node, and that node fails.</summary>
[Platform(Unix)]
[Category("Processes")]
internal sealed class ClientResultTests : ClusterTest
{
    private const int Victim = 1;

    [Test]
    public async Task ClientResult_WhoseNodeIsKilledOrPausedUntilDeclaredDead_ThrowsIOExceptionAndTheHubGoesOn([Values] bool isKilled)
    {
        var cluster = NewCluster(3, FarmNode.Role, FastProfile);
        await cluster.StartAllAsync();
        await using var caller = await HubClient.ConnectAsync(cluster.UrlOf(0));
        await using var thinker = await HubClient.ConnectAsync(cluster.UrlOf(Victim));
        await using var bystander = await HubClient.ConnectAsync(cluster.UrlOf(2));
        Assert.That(await caller.AskAsync(thinker.Id, "before"), Is.EqualTo("BEFORE"));
        var result = caller.AskAsync(thinker.Id, HubClient.HardQuestion);
        await thinker.Thinking;

        (isKilled ? (Action)cluster[Victim].Kill : cluster[Victim].Pause)();

        Assert.That(await result, Does.StartWith("IOException: "));
        await cluster.WaitUntilAsync("the node is declared dead", async () =>
            (await cluster[0].ViewAsync()).Find(Cluster.NameOf(Victim))?.State == MemberState.Dead
        );
        Assert.That(await caller.AskAsync(thinker.Id, "again"), Does.StartWith("IOException: "));
        await AssertReachesAsync(caller, bystander, "meanwhile");

        await (isKilled ? cluster.StartAsync(Victim) : Task.Run(cluster[Victim].Continue));
        await cluster.WaitUntilAgreedAsync(areAllOwners: false);
        await using var newcomer = await HubClient.ConnectAsync(cluster.UrlOf(Victim));
        await AssertReachesAsync(caller, newcomer, "back");
    }

    private static async Task AssertReachesAsync(HubClient caller, HubClient other, string word)
    {
        Assert.That(await caller.AskAsync(other.Id, word), Is.EqualTo(word.ToUpperInvariant()));
        await caller.JoinAsync(other.Id, group: word);
        await caller.TellAsync(group: word, word);
        Assert.That(await other.ReadNewsAsync(), Is.EqualTo(word));
    }
}
