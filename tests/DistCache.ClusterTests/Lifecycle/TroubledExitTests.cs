using System.Diagnostics;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.ClusterTests;

/// <summary>How long an exit takes, and what it saves, beside a paused peer, a blocked thread pool or a lost lock.</summary>
[Category("Processes")]
[Platform("Linux,MacOsX")]
internal sealed class TroubledExitTests
{
    private const string NotHandedOff = "[108]";
    private const string GivenUp = "[183]";

    /// <summary>Only the hook's own limits can end an exit while the test waits.</summary>
    private static readonly string[] Settings =
    [
        "--DistCache:Cluster:JoinTimeout=30s",
        "--DistCache:Cluster:LeaveTimeout=300s",
        "--DistCache:Replication:Timeout=20s",
        "--ShutdownTimeoutSeconds=300",
    ];

    [TestCase("", "exit 0")]
    [TestCase("127.0.0.1:0", "exit 1")]
    [TestCase("", "block-pool, exit 1")]
    [TestCase("", "wait-for-loss, exit 1")]
    public async Task Exit_OfTheOnlyServer_SyncsItsLog_AlsoAfterLaterHandlers(string listen, string ending)
    {
        var folder = Directory.CreateTempSubdirectory("distcache-exit-");
        try
        {
            string[] settings = [$"--DistCache:Cluster:Listen={listen}", $"--DistCache:Persistence:Folder={folder.FullName}"];
            await using var first = await StartAsync(settings);
            first.WriteLine($"lock fixed 2, set ticket, set cart, at-exit set farewell, remove ticket, {ending}");
            await first.WaitForExitAsync();

            await using var second = await StartAsync(settings);
            second.WriteLine("get ticket, get cart, get farewell, exit 0");
            await second.WaitForExitAsync();

            Assert.That(second.Output, Does.Contain("ticket is missing").And.Contain("cart is tea").And.Contain("farewell is tea"));
            Assert.That(first.Output, Does.Not.Contain(GivenUp));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    [Test]
    public async Task Exit_AfterALostLock_EndsBeforeTheLease_AndWarns()
    {
        await using var pair = await Pair.StartAsync("--DistCache:Replication:MajorityLocks=true");
        await pair.MakePeerSlowToDieAsync();

        // The first lock may wait for the voters.
        await RunAsync(pair.Own, "lock renewing 20, unlock");
        var beforeLease = Stopwatch.StartNew();
        await RunAsync(pair.Own, "lock renewing 20");
        pair.Peer.Pause();

        pair.Own.WriteLine("wait-for-loss, exit 1");

        Assert.That((await pair.Own.WaitForExitAsync()).ExitCode, Is.EqualTo(1), pair.Own.Log);
        Assert.That(beforeLease.Elapsed, Is.LessThan(TimeSpan.FromSeconds(20)), pair.Own.Log);
        Assert.That(pair.Own.Output, Does.Contain(NotHandedOff).And.Contain("has lost a lock"));
    }

    [Test]
    public async Task Exit_WhileALockIsLost_GivesUpForTheLock()
    {
        await using var pair = await Pair.StartAsync("--DistCache:Replication:MajorityLocks=true");
        await RunAsync(pair.Own, "lock renewing 3");
        pair.Peer.Pause();

        pair.Own.WriteLine("exit 0");

        await pair.Own.WaitForExitAsync();
        Assert.That(pair.Own.Output, Does.Contain(NotHandedOff).And.Contain("has lost a lock"));
    }

    [Test]
    public async Task Exit_AfterALostLockWasDisposed_HandsOff()
    {
        await using var pair = await Pair.StartAsync("--DistCache:Replication:ReplicaCount=0");

        pair.Own.WriteLine("lock fixed 3, wait-for-loss, unlock, exit 1");

        await pair.Own.WaitForExitAsync();
        Assert.That(pair.Own.Output, Does.Not.Contain(NotHandedOff).And.Not.Contain(GivenUp));
    }

    [Test]
    public async Task Exit_WithoutProgress_GivesUpAfterTenSeconds_AndWarns()
    {
        await using var pair = await Pair.StartAsync("--DistCache:Replication:ReplicaCount=0");
        await pair.MakePeerSlowToDieAsync();
        pair.Peer.Pause();
        var exit = Stopwatch.StartNew();

        pair.Own.WriteLine("exit 3");

        Assert.That((await pair.Own.WaitForExitAsync()).ExitCode, Is.EqualTo(3), pair.Own.Log);
        Assert.That(exit.Elapsed.TotalSeconds, Is.InRange(10, 20), pair.Own.Log);
        Assert.That(pair.Own.Output, Does.Contain(NotHandedOff).And.Contain("no progress"));
    }

    [Test]
    public async Task Exit_WhenAllOtherServersAreDead_Warns()
    {
        await using var pair = await Pair.StartAsync();
        await pair.Peer.KillAsync();

        pair.Own.WriteLine("wait-for 1, exit 0");

        await pair.Own.WaitForExitAsync();
        Assert.That(pair.Own.Output, Does.Contain("[109]"));
    }

    [TestCase(300, "thread pool")]
    [TestCase(1, "ShutdownTimeout is over")]
    public async Task Exit_WithABlockedThreadPool_GivesUpSooner_AndWarns(int timeoutSeconds, string reason)
    {
        await using var pair = await Pair.StartAsync($"--ShutdownTimeoutSeconds={timeoutSeconds}");
        await RunAsync(pair.Own, "block-pool");
        var exit = Stopwatch.StartNew();

        pair.Own.CloseInput();

        Assert.That((await pair.Own.WaitForExitAsync()).ExitCode, Is.Zero, pair.Own.Log);
        Assert.That(exit.Elapsed, Is.LessThan(TimeSpan.FromSeconds(10)), pair.Own.Log);
        Assert.That(pair.Own.Output, Does.Contain(NotHandedOff).And.Contain(reason));
    }

    /// <summary>A hook that had stayed would wait for the blocked thread pool, and warn.</summary>
    [Test]
    public async Task Exit_AfterTheHostHasEnded_RunsNoHook([Values("stop", "dispose")] string ending)
    {
        await using var pair = await Pair.StartAsync();

        pair.Own.WriteLine($"{ending}, block-pool, exit 0");

        await pair.Own.WaitForExitAsync();
        Assert.That(pair.Own.Output, Does.Not.Contain(GivenUp));
    }

    /// <summary>The process advertises a proxy that keeps listening, so no refused connection reveals the exit.</summary>
    [Test]
    public async Task Exit_WhoseAddressFallsSilent_CountsAsLeft_AfterTheLastHandler([Values("Client", "Server")] string role)
    {
        string[] shared = [$"--DistCache:Cluster:Name={ClusterNames.OfThisTest}", "--DistCache:Replication:Timeout=20s"];
        using var web = ExitingProgram.Build([.. shared, "--DistCache:Cluster:Listen=127.0.0.1:0"]);
        await web.StartAsync();
        var (cluster, cache) = (web.Services.GetRequiredService<DistCacheCluster>(), web.Services.GetRequiredService<IDistCache>());
        var port = FreePorts.Take();
        using var front = new RecordingProxy(_ => port);
        await using var own = await StartAsync([
            .. shared,
            $"--DistCache:Cluster:Role={role}",
            $"--DistCache:Cluster:Listen=127.0.0.1:{port}",
            $"--DistCache:Cluster:Advertise=127.0.0.1:{front.Port}",
            $"--DistCache:Cluster:Seeds={cluster.View.Members.Single().Address}",
        ]);

        own.WriteLine("lock renewing 600, at-exit pause, at-exit set farewell, at-exit get farewell, exit 0");
        await own.ReadAfterAsync("paused");
        Assert.That(StateOfOther(), Is.EqualTo(MemberState.Leaving));
        own.WriteLine("");

        Assert.That((await own.WaitForExitAsync()).ExitCode, Is.Zero, own.Log);
        await Wait.UntilAsync(() => StateOfOther() != MemberState.Leaving);
        Assert.That(StateOfOther(), Is.EqualTo(MemberState.Left));
        Assert.That(own.Output, Does.Contain("farewell is tea"));
        Assert.That(await cache.TryAcquireLockAsync("leader"), Is.Null);

        MemberState StateOfOther() => cluster.View.Members.Single(static member => !member.IsSelf).State;
    }

    private static async Task<ChildProcess> StartAsync(params string[] settings)
    {
        var process = ChildProcess.Start(Programs.DotNet, [typeof(TroubledProgram).Assembly.Location, TroubledProgram.Role, .. settings]);
        await process.ReadAfterAsync("started");
        return process;
    }

    private static async Task RunAsync(ChildProcess process, string steps)
    {
        process.WriteLine(steps);
        await process.ReadAfterAsync("done");
    }

    /// <summary>Two servers with entries. The peer is the first voter, so the other server loses its locks without it.</summary>
    private sealed record Pair(ChildProcess Own, ChildProcess Peer) : IAsyncDisposable
    {
        public static async Task<Pair> StartAsync(params string[] settings)
        {
            var (first, second) = ($"127.0.0.1:{FreePorts.Take()}", $"127.0.0.1:{FreePorts.Take()}");
            settings = [.. Settings, $"--DistCache:Cluster:Name={ClusterNames.OfThisTest}", .. settings];
            var peer = await TroubledExitTests.StartAsync([.. settings, $"--DistCache:Cluster:Listen={first}"]);
            var own = await TroubledExitTests.StartAsync([
                .. settings,
                $"--DistCache:Cluster:Listen={second}",
                $"--DistCache:Cluster:Seeds={first}",
            ]);
            await RunAsync(peer, "wait-for 2");
            await RunAsync(own, "wait-for 2, fill");
            return new(own, peer);
        }

        /// <summary>A member that was wrongly declared dead once stays a suspect for 30 s, instead of 4 s.</summary>
        public async Task MakePeerSlowToDieAsync()
        {
            Peer.Pause();
            await Own.ReadAfterAsync("is declared dead");
            Peer.Continue();
            await RunAsync(Own, "wait-for 2, fill");
        }

        public async ValueTask DisposeAsync()
        {
            await Own.DisposeAsync();
            await Peer.DisposeAsync();
        }
    }
}
