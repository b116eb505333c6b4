namespace DistCache.Redis.Tests;

/// <summary>Job queues for Node.js. Without a hash tag each job takes the locks of several slots, which is much slower.</summary>
[TestFixture("bull.mjs")]
[TestFixture("rsmq.mjs")]
[Category("Processes")]
internal sealed class QueueLibraryTests(string script) : LibraryFixture(isSingleServer: true)
{
    [TestCase("{queue}", 1_000)]
    [TestCase("queue", 200)]
    [TestCase("queue", 1_000, Category = "Extended")]
    public async Task Queue_WithProducersAndConsumersOnEachNode_DeliversEachMessageWholeAndOnce(string prefix, int messages)
    {
        await using var process = Ioredis.Start(script, [prefix, $"{messages}", .. Ports]);

        (await process.WaitForExitAsync(TimeSpan.FromMinutes(6))).EnsureSuccess();
    }
}
