namespace DistCache.ClusterTests;

/// <summary>The director of samples/ThreeNodes, with scripted processes in place of its nodes.</summary>
[Category("Processes")]
[Parallelizable]
internal sealed class ThreeNodesTests
{
    /// <summary>In its first life a node reports 7 requests. In its second life it never becomes ready.</summary>
    private const string Script = """
        using ThreeNodes;

        if (args is [NodeArguments.Role, ..])
        {
            var own = NodeArguments.Parse(args);
            if (own.Life == 1)
            {
                Console.WriteLine(Lines.OfProgress(default(Progress) with { Requests = 7 }));
            }

            if (own.Life != 2)
            {
                Console.WriteLine(Lines.Of(Lines.Ready));
            }

            // The second life of node-2 fails, as if its port were taken.
            if (own is not { Index: 1, Life: 2 })
            {
                Console.ReadLine();
            }

            return;
        }

        if (args is ["slow"])
        {
            var slow = new NodeProcess(new NodeArguments(0, 2, 0, [0], new()), new Ledger());
            await slow.DisposeAsync();
            Console.WriteLine(slow.IsGone);
            return;
        }

        await using var trio = new Trio(new(), new Ledger());
        await trio.StartAsync(default);
        await trio.Nodes[1].KillAsync();
        await trio.RestartAsync(1, default);
        var node = trio.Nodes[1];
        if (args is ["resume"])
        {
            Console.WriteLine($"{node.Arguments.Life} {node.Arguments.FirstRequest}");
            return;
        }

        // Any command ends a scripted node.
        await node.StopLoadAsync(Timeout.InfiniteTimeSpan, default).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Console.WriteLine(SpinWait.SpinUntil(() => node.IsGone, TimeSpan.FromSeconds(30)));
        """;

    private readonly StarterSample _director = new(
        $"""
        <Reference Include="DistCache" HintPath="{typeof(DistCacheOptions).Assembly.Location}" />
        <Compile Include="{Sources}/*.cs" Exclude="{Sources}/Program.cs" />
        """
    );

    private static string Sources => RepositoryRoot.Combine("samples", "ThreeNodes");

    [OneTimeSetUp]
    public Task BuildAsync() => _director.BuildAsync(Script);

    [OneTimeTearDown]
    public void DeleteFolder() => _director.Dispose();

    [Test]
    public async Task Node_ThatIsClosedBeforeItIsReady_HasNotCrashed() => Assert.That(await RunAsync("slow"), Is.EqualTo("False"));

    [Test]
    public async Task Node_ThatEndsAfterItWasReady_HasCrashed() => Assert.That(await RunAsync("crash"), Is.EqualTo("True"));

    [Test]
    public async Task Restart_InItsSecondAttempt_ResumesTheWorkload() => Assert.That(await RunAsync("resume"), Is.EqualTo("3 7"));

    private async Task<string> RunAsync(string story) =>
        (await ChildProcess.RunAsync(Programs.DotNet, [_director.Assembly, story])).EnsureSuccess().Output.Trim();
}
