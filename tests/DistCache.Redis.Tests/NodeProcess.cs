namespace DistCache.Redis.Tests;

/// <summary>A node in a process of its own. It prints its Redis port, and stops at the end of its input.</summary>
internal static class NodeProcess
{
    /// <param name="seed">The node to join; none to stay alone.</param>
    public static ChildProcess Start(params string[] seed) =>
        ChildProcess.Start(Programs.DotNet, [typeof(NodeProcess).Assembly.Location, .. seed]);

    private static async Task Main(string[] arguments)
    {
        await using var nodes = await RedisNodes.StartAsync(1, seed: arguments.FirstOrDefault());
        Console.WriteLine(nodes.PortOf(0));
        await Task.Factory.StartNew(Console.In.ReadToEnd, TaskCreationOptions.LongRunning);
    }
}
