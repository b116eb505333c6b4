namespace DistCache.ClusterTests;

/// <summary>The application's heap is full for 6 s.</summary>
[Category("Processes")]
internal sealed class FullHeapTests
{
    [Test]
    public async Task LocalCache_WhoseHeapHasNoByteLeft_WorksAfterwards()
    {
        await using var process = Start("--SmallestArray=16");

        await ExhaustAsync(process);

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
