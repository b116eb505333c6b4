using DistCache.Entries;
using DistCache.Redis.Scripts;
using Microsoft.Extensions.Logging.Testing;

namespace DistCache.Redis.Tests;

internal sealed class StoredScriptTests
{
    [Test]
    [Category("Slow")]
    public async Task LoadedScript_AfterAFloodOfEvaluatedOnes_StillRuns()
    {
        await using var nodes = await RedisNodes.StartAsync(1);
        using var client = await nodes.ConnectAsync();
        var hash = await client.AskAsync("SCRIPT", "LOAD", "return 1");
        await client.AskAsync("EVAL", "return 2", "0");

        for (var i = 0; i < 100; i++)
        {
            await client.AskAsync("EVAL", $"return #'{i}{new string('x', 100_000)}'", "0");
        }

        await client.ExpectAsync($"EVALSHA {hash} 0\nSCRIPT EXISTS {Script.HashOf("return 2"u8)}", ":1", "*[:0]");
    }

    [Test]
    public void LoadedScripts_BeyondTheirLimit_LoseTheLeastRecentlyUsedWithAWarning()
    {
        var logger = new FakeLogger();
        var stored = new StoredScripts(new HybridClock(TimeProvider.System), logger);
        var source = new byte[Script.MaximumSourceBytes];

        for (var i = 0; i < 128; i++)
        {
            Assert.That(logger.Collector.Count, Is.Zero);
            stored.Add(new StoredScript($"hash{i}", source, IsLoaded: true, stored.NextClock()));
            Assert.That(stored.Find("hash0"), Is.Not.Null);
        }

        Assert.That(stored.Find("hash1"), Is.Null);
        Assert.That(logger.LatestRecord.Id.Id, Is.EqualTo(920));
        Assert.That(logger.LatestRecord.Message, Does.Contain("hash1."));
    }

    [Test]
    public void Flush_ArrivingOutOfOrder_AffectsOnlyEarlierScripts()
    {
        var stored = new StoredScripts(new HybridClock(TimeProvider.System), new FakeLogger());

        stored.Add(new StoredScript("later", [], IsLoaded: true, StoredAt: 3));
        stored.Flush(at: 2);
        stored.Add(new StoredScript("earlier", [], IsLoaded: true, StoredAt: 1));

        Assert.That(stored.List().Scripts.Single().Hash, Is.EqualTo("later"));
    }
}
