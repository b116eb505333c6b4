namespace DistCache.ClusterTests;

/// <summary>The application's heap is full for 6 s.</summary>
[Category("Processes")]
internal sealed class FullHeapTests : SavedClusterTest
{
    [Test]
    public async Task LocalCache_WhoseHeapHasNoByteLeft_WorksAfterwards()
    {
        await using var process = Start("--SmallestArray=16");

        await ExhaustAsync(process);

        await StopAsync(process);
    }

    /// <summary>Small objects still fit. Without any room, Kestrel and the thread pool end a process that uses them.</summary>
    [Test]
    public async Task ClusterNode_WhoseApplicationRunsOutOfMemory_WorksAfterwards([Values] bool hasDisks)
    {
        var cluster = NewCluster(2, NodeHost.ConsoleRole, PatientCalls);
        await cluster.StartAsync(0);
        string[] disks =
        [
            FolderSetting(FolderOf(1)),
            $"--DistCache:DiskTier:Folder={Path.Combine(Root, "tier")}",
            $"--DistCache:DiskTier:SizeLimit={512 << 20}",
        ];
        await using var process = Start([.. cluster.SettingsOf(1), .. hasDisks ? disks : [], "--SmallestArray=65536"]);
        await cluster.WaitUntilAsync("both nodes own slots", async () =>
            (await cluster[0].ViewAsync()).Alive.Count(static member => member.Share > 0) == 2
        );

        await ExhaustAsync(process);

        await cluster.WaitUntilAsync("the other node has the write", async () => await cluster[0].GetAsync("after") == "kept");
        await StopAsync(process);
    }

    private static ChildProcess Start(params string[] settings) =>
        ChildProcess.Start(
            Programs.DotNet,
            [typeof(FullHeapNode).Assembly.Location, FullHeapNode.Role, .. settings, $"--DistCache:Memory:SizeLimit={32 << 20}"],
            new ProcessOptions { Environment = { ["DOTNET_GCHeapHardLimit"] = "0x4000000" } }
        );

    private static async Task ExhaustAsync(ChildProcess process)
    {
        await process.ReadAfterAsync("ready");
        process.WriteLine("fill");
        await process.ReadAfterAsync("read kept");
    }

    private static async Task StopAsync(ChildProcess process)
    {
        process.WriteLine("stop");
        (await process.WaitForExitAsync()).EnsureSuccess();
    }
}
