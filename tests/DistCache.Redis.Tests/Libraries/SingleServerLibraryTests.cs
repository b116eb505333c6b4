using StackExchange.Redis;

namespace DistCache.Redis.Tests;

/// <summary>Libraries that take the port for one Redis server.</summary>
[Category("Processes")]
internal sealed class SingleServerLibraryTests() : LibraryFixture(isSingleServer: true)
{
    [Test]
    public async Task StackExchangeRedis_KeysOfDifferentSlots_WorkInOneCommand()
    {
        var (first, second) = (First.GetDatabase(), Second.GetDatabase());
        await first.StringSetAsync([new("one", 1), new("two", 2)]);
        await first.KeyRenameAsync("two", "three");
        var transaction = first.CreateTransaction();
        transaction.AddCondition(Condition.StringEqual("one", 1));
        _ = transaction.SetAddAsync("left", ["a", "b"]);
        _ = transaction.SetAddAsync("right", ["b", "c"]);

        Assert.That(await transaction.ExecuteAsync());
        Assert.That(string.Join(',', await second.StringGetAsync(["one", "two", "three"])), Is.EqualTo("1,,2"));
        Assert.That(string.Join(',', await second.SetCombineAsync(SetOperation.Intersect, "left", "right")), Is.EqualTo("b"));
        Assert.That(await second.KeyDeleteAsync(["one", "two", "three"]), Is.EqualTo(2));
    }

    /// <summary>EasyCaching.Redis scans each server for a prefix, and then reads or removes all keys with one command.</summary>
    [Test]
    public async Task EasyCachingCalls_ByPrefix_ReachAllKeys()
    {
        await Task.WhenAll(Enumerable.Range(0, 50).Select(i => First.GetDatabase().StringSetAsync($"easy:{i}", "value", Hour)));

        var keys = await Second.GetServers().Single().KeysAsync(pattern: "easy:*").Distinct().ToArrayAsync();

        Assert.That((await Second.GetDatabase().StringGetAsync(keys)).Count(static value => value == "value"), Is.EqualTo(50));
        Assert.That(await Second.GetDatabase().KeyDeleteAsync(keys), Is.EqualTo(50));
    }

    [Test]
    public async Task Script_DeletingByPrefix_ReachesAllKeys()
    {
        await Task.WhenAll(Enumerable.Range(0, 50).Select(i => First.GetDatabase().StringSetAsync($"old:{i}", i)));

        var removed = await Second.GetDatabase().ScriptEvaluateAsync("return redis.call('del', unpack(redis.call('keys', 'old:*')))");

        Assert.That((int)removed, Is.EqualTo(50));
        Assert.That(await First.GetServers().Single().KeysAsync(pattern: "old:*").ToArrayAsync(), Is.Empty);
    }

    [TestCase("rate-limiter.mjs")]
    [TestCase("sessions.mjs")]
    [TestCase("socket-io.mjs")]
    public async Task NodeLibrary_OnSeveralNodes_Works(string script)
    {
        await using var process = Ioredis.Start(script, Ports);

        (await process.WaitForExitAsync()).EnsureSuccess();
    }

    [Test]
    public Task RedisPy_OnSeveralNodes_Works() => RunPythonAsync("use_redis_py.py", Ports);

    [Test]
    public async Task RedisPyLock_FromSixteenThreadsThroughHaProxy_HasOneHolder()
    {
        await using var proxy = await HaProxy.BalanceAsync(Ports.Select(static port => $"127.0.0.1:{port}"));

        await RunPythonAsync("lock_redis_py.py", $"{proxy.Port}");
    }

    private static async Task RunPythonAsync(string file, params string[] arguments)
    {
        // Only the system's own Python sees the modules of the system's packages.
        var python = File.Exists("/usr/bin/python3") ? "/usr/bin/python3" : Programs.Find("python3");
        if (python is null || (await ChildProcess.RunAsync(python, ["-c", "import redis"])).ExitCode != 0)
        {
            throw Programs.Missing("python3-redis", "Install the system's package of that name.");
        }

        var script = Path.Combine(AppContext.BaseDirectory, "Libraries", file);
        (await ChildProcess.RunAsync(python, [script, .. arguments])).EnsureSuccess();
    }
}
