namespace DistCache.ClusterTests;

/// <summary>Three applications keep their tickets in the cache, and one owner of a ticket fails.</summary>
[Platform(Unix)]
[Category("Processes")]
internal sealed class SignInFaultTests : ClusterTest
{
    private const int Victim = 0;

    /// <summary>A sixth of all tickets have a certain pair of owners, so this many sign-ins find each pair.</summary>
    private const int MostSignIns = 300;

    private static readonly int[] Survivors = [1, 2];

    private readonly HttpClient _client = new(new SocketsHttpHandler { UseCookies = false }) { Timeout = Wait.DefaultTimeout };

    [OneTimeTearDown]
    public void DisposeClient() => _client.Dispose();

    [Test]
    public async Task Visitors_WhoseTicketLosesAnOwnerToAKill_StaySignedInAndCanSignOut()
    {
        var cluster = await StartAsync();
        var (staying, leaving) = (await SignInAsync(cluster, "staying"), await SignInAsync(cluster, "leaving"));

        await cluster[Victim].KillAsync();

        await AssertSignedInAsync(cluster, Survivors, [.. staying, .. leaving]);
        await SignOutAsync(cluster, leaving);
        await AssertRefusedAsync(cluster, Survivors, leaving);

        await cluster.WaitUntilAgreedAsync();
        await cluster.StartAsync(Victim);
        await cluster.WaitUntilAgreedAsync(areAllOwners: false);
        await AssertSignedInAsync(cluster, cluster.Running, staying);
        await AssertRefusedAsync(cluster, cluster.Running, leaving);
    }

    [Test]
    public async Task CopiedCookie_OfASignOutThatAPausedOwnerHasMissed_IsRefusedByEveryInstance([Values] bool isDeclaredDead)
    {
        var cluster = await StartAsync();
        var (staying, leaving) = (await SignInAsync(cluster, "staying"), await SignInAsync(cluster, "leaving"));
        await AssertSignedInAsync(cluster, cluster.Running, leaving);

        cluster[Victim].Pause();

        // A sign-out needs the ticket's primary until the cluster suspects that node. The manual says to repeat a sign-out that has failed.
        var outcomes = await Task.WhenAll(leaving.Select(visitor => SendAsync(cluster, 1, HttpMethod.Post, "sign-out", visitor.Cookie)));
        Visitor[] failed = [.. leaving.Where((_, i) => outcomes[i].Length > 0)];
        Assert.That(failed.Select(static visitor => visitor.Owners), Is.All.StartsWith(Cluster.NameOf(Victim)));
        await cluster.WaitUntilAsync("the node is suspected", () => IsSeenAsAsync(cluster, MemberState.Suspect, MemberState.Dead));
        await SignOutAsync(cluster, failed);
        if (isDeclaredDead)
        {
            await AssertRefusedAsync(cluster, Survivors, leaving);
            await AssertSignedInAsync(cluster, Survivors, staying);
            await cluster.WaitUntilAsync("the node is declared dead", () => IsSeenAsAsync(cluster, MemberState.Dead));
        }

        // These requests reach the paused node's port, so they are among the first things that the node does when it continues.
        var waiting = AssertRefusedAsync(cluster, [Victim], leaving);
        cluster[Victim].Continue();
        await Task.WhenAll(waiting, AssertRefusedAsync(cluster, Survivors, leaving));
        await cluster.WaitUntilAsync("the nodes agree, and have refused the cookies all the while", async () =>
        {
            await AssertRefusedAsync(cluster, cluster.Running, leaving);
            return await cluster.IsAgreedAsync();
        });
        await cluster.WaitUntilSafeAsync();
        await AssertRefusedAsync(cluster, cluster.Running, leaving);
        await AssertSignedInAsync(cluster, cluster.Running, staying);
    }

    private async Task<Cluster> StartAsync()
    {
        var cluster = NewCluster(3, FarmNode.Role, FastProfile);
        await cluster.StartAllAsync();
        return cluster;
    }

    /// <summary>Four visitors: the victim is the primary or the replica of the ticket, and either survivor is the other owner.</summary>
    private async Task<Visitor[]> SignInAsync(Cluster cluster, string prefix)
    {
        Dictionary<string, Visitor> byOwners = [];
        for (var i = 0; i < MostSignIns && byOwners.Count < 4; i++)
        {
            using var response = await _client.PostAsync($"{cluster.UrlOf(i % 3)}/sign-in/{prefix}-{i}", content: null);
            var cookie = response.EnsureSuccessStatusCode().Headers.GetValues("Set-Cookie").Single().Split(';')[0];
            var owners = await cluster[1].OwnersOfAsync(await SendAsync(cluster, 1, HttpMethod.Get, "ticket-key", cookie));
            if (owners.Contains(Cluster.NameOf(Victim)))
            {
                byOwners.TryAdd(string.Join(' ', owners), new Visitor($"{prefix}-{i}", cookie, string.Join(' ', owners)));
            }
        }

        Assert.That(byOwners, Has.Count.EqualTo(4));
        await cluster.WaitUntilSafeAsync();
        return [.. byOwners.Values];
    }

    private static async Task<bool> IsSeenAsAsync(Cluster cluster, params MemberState[] states) =>
        (await Task.WhenAll(Survivors.Select(index => cluster[index].ViewAsync()))).All(view =>
            view.Find(Cluster.NameOf(Victim)) is { } victim && states.Contains(victim.State)
        );

    private async Task SignOutAsync(Cluster cluster, Visitor[] visitors) =>
        Assert.That(
            await Task.WhenAll(visitors.Select(visitor => SendAsync(cluster, 1, HttpMethod.Post, "sign-out", visitor.Cookie))),
            Is.All.Empty,
            "the sign-outs succeed"
        );

    private Task AssertSignedInAsync(Cluster cluster, IEnumerable<int> nodes, Visitor[] visitors) =>
        AssertSeenAsAsync(cluster, nodes, visitors, static visitor => visitor.Name);

    private Task AssertRefusedAsync(Cluster cluster, IEnumerable<int> nodes, Visitor[] visitors) =>
        AssertSeenAsAsync(cluster, nodes, visitors, static _ => FarmNode.Anonymous);

    private async Task AssertSeenAsAsync(Cluster cluster, IEnumerable<int> nodes, Visitor[] visitors, Func<Visitor, string> expected)
    {
        var visits = (from node in nodes from visitor in visitors select (Node: node, Visitor: visitor)).ToArray();
        var seen = await Task.WhenAll(visits.Select(visit => SendAsync(cluster, visit.Node, HttpMethod.Get, "me", visit.Visitor.Cookie)));
        Assert.That(
            from pair in visits.Zip(seen)
            let visitor = pair.First.Visitor
            where pair.Second != expected(visitor)
            select $"{Cluster.NameOf(pair.First.Node)} answers \"{pair.Second}\" to {visitor.Name}, whose owners were {visitor.Owners}",
            Is.Empty
        );
    }

    /// <summary>The body of the response, or the status of a failure.</summary>
    private async Task<string> SendAsync(Cluster cluster, int node, HttpMethod method, string path, string cookie)
    {
        using var request = new HttpRequestMessage(method, $"{cluster.UrlOf(node)}/{path}") { Headers = { { "Cookie", cookie } } };
        using var response = await _client.SendAsync(request);
        return response.IsSuccessStatusCode ? await response.Content.ReadAsStringAsync() : $"status {(int)response.StatusCode}";
    }

    /// <summary>The test keeps the cookie after a sign-out, as someone would who has copied it.</summary>
    private sealed record Visitor(string Name, string Cookie, string Owners);
}
