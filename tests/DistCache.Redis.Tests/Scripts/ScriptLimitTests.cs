using System.Globalization;

namespace DistCache.Redis.Tests;

/// <summary>Bad scripts against a node in a process of its own, whose heap is limited to 256 MiB.</summary>
[Category("Processes")]
[NonParallelizable]
internal sealed class ScriptLimitTests
{
    private const string Megabyte = "local s = ('x'):rep(1e6) ";

    /// <summary>On a loaded machine the time can run out first. The process must never run out of memory.</summary>
    private const string MemoryError = @"limit of (memory \(64 MiB\)|time)";

    private ChildProcess _node;
    private int _port;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = NodeProcess.StartCapped(256 << 20);
        _port = int.Parse(await _node.ReadLineAsync(), CultureInfo.InvariantCulture);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [TearDown]
    public async Task CheckThatTheNodeWorksAndNothingWasWrittenAsync() =>
        Assert.That(await AskAsync("EVAL", "return redis.call('del', 'written')", "0"), Is.EqualTo(":0"), _node.Errors);

    [TestCase("local s = 'x' while true do s = s .. s end")]
    [TestCase("local s = ('x'):rep(2e7) return s .. s .. s .. s .. s .. s .. s .. s .. s .. s")]
    [TestCase("local t = {} for i = 1, 1e9 do t[i] = i end")]
    [TestCase("local t = {} for i = 1, 1e9 do t[-i] = i end")]
    [TestCase("local t while true do t = {t} end")]
    [TestCase("local t = {} for i = 0, 40 do t[2 ^ i] = 1 end return ('x'):rep(4e9)")]
    [TestCase(Megabyte + "return s:gsub('.', s)")]
    [TestCase(Megabyte + "local t = {} for i = 1, 999 do t[i] = s end return table.concat(t)")]
    [TestCase(Megabyte + "local t = {} for i = 1, 999 do t[i] = s end return ('%s'):rep(999):format(unpack(t))")]
    [TestCase(Megabyte + "for i = 1, 40 do s = {s, s} end return cjson.encode(s)")]
    [TestCase(Megabyte + "for i = 1, 999 do redis.call('rpush', 'list' .. i, s) end")]
    [TestCase(Megabyte + "while true do redis.call('publish', 'channel', s) end")]
    [TestCase("local t = {} for i = 1, 60 do t = {t, t} end return t")]
    [TestCase("return cjson.decode('[' .. ('[],'):rep(2e6) .. '1]')")]
    [TestCase(@"return cmsgpack.unpack('\221\0\64\0\0' .. ('\144'):rep(2 ^ 22))")]
    [TestCase(Megabyte + "for i = 1, 15 do s = {s, s} end return cmsgpack.pack(s)")]
    [TestCase(Megabyte + "local t = {} for i = 1, 999 do t[i] = s end return struct.pack(('s'):rep(999), unpack(t))")]
    [TestCase(Megabyte + "local t = {} for i = 1, 999 do t[i] = s end return t")]
    [TestCase(Megabyte + "local t = {} for i = 1, 999 do t[i] = s end redis.call('del', unpack(t))")]
    [TestCase(Megabyte + "local t = {} for i = 1, 999 do t[i] = (s .. i):gmatch('.') end")]
    [TestCase(Megabyte + "local f for i = 1, 999 do local g, x = f, s .. i f = function() return g, x end end")]
    [TestCase(Megabyte + "local t for i = 1, 999 do t = setmetatable({}, {t, s .. i}) end")]
    [TestCase(Megabyte + "local function f(...) f(s .. 1) end f()")]
    [TestCase(Megabyte + "s = s .. 'y' local function f() s:gsub('y', f) end f()")]
    [TestCase("local s = ('x'):rep(4000) for i = 1, 1e9 do redis.call('get', s .. i) end")]
    [TestCase(Megabyte + "return s:rep(9):match(('('):rep(30) .. '.*' .. (')'):rep(30))")]
    [TestCase(Megabyte + "local function f() local t = {s .. 1} table.foreach(t, function(k, v) v, t[k] = nil f() end) end f()")]
    [TestCase(Megabyte + "local function f() local t = {1, s .. 1} table.sort(t, function(v) v, t[2] = nil f() end) end f()")]
    [TestCase(Megabyte + "local function f() local k = s .. 1 setmetatable({}, {__newindex = function() k = nil f() end})[k] = 1 end f()")]
    public async Task Script_AllocatingGigabytes_GetsAnError(string source) => Assert.That(await RunAsync(source), Does.Match(MemoryError));

    [TestCase(Megabyte + "s = s:rep(8) for i = 1, 30 do local copy = s .. i end")]
    [TestCase(Megabyte + "local function f(n, x) x = s .. n x = nil if n > 0 then f(n - 1, s .. n) end end f(150)")]
    [TestCase("local s = ('x'):rep(1e7) setmetatable({}, {__call = function(o, n, x) x = nil if n > 0 then o(n - 1, s .. n) end end})(20)")]
    public async Task Script_MakingMoreGarbageThanTheHeapHolds_StaysWithinTheHeap(string source) =>
        Assert.That(await AskAsync("EVAL", $"{source} return 1", "0"), Does.Match("^:1$|limit of time"));

    [TestCase("local function f() return 1 + f() end f()")]
    [TestCase("local function f(...) return f(1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, ...) end f(unpack({}, 1, 7900))")]
    [TestCase("local function f() pcall(f) pcall(f) end f()")]
    [TestCase("local function f() xpcall(f, f) end f()")]
    [TestCase("local function f() ('x'):gsub('.', f) end f()")]
    [TestCase("local function f() table.sort({1, 2}, f) end f()")]
    [TestCase("return setmetatable({}, {__index = function(t, k) return t[k] end}).x")]
    [TestCase("return setmetatable({}, {__concat = function(a, b) return a .. b end}) .. 'x'")]
    [TestCase("return tostring(setmetatable({}, {__tostring = tostring}))")]
    [TestCase("return setmetatable({}, {__call = pcall})()")]
    [TestCase("local t = {} t[1] = t return t")]
    [TestCase("local t = {} t.map = t return t")]
    public async Task Script_Recursing_GetsAnError(string source) =>
        Assert.That(await RunAsync(source), Does.Match("limit of (depth|time)"));

    [TestCase("return ", "(")]
    [TestCase("return ", "{")]
    [TestCase("return ", "a..")]
    [TestCase("", "do ")]
    [TestCase("", "a,")]
    [TestCase("\eLuaR", "\0")]
    [TestCase("--", "too long")]
    public async Task Source_TooDeepOrTooLongOrBinary_IsRefused(string start, string repeated) =>
        Assert.That(
            await AskAsync("EVAL", start + string.Concat(Enumerable.Repeat(repeated, 40_000)), "0"),
            Does.Match("^-ERR (Error compiling|the script has)")
        );

    [Test]
    public async Task Script_AskingForTheOutside_GetsAnError(
        [Values("io", "os", "load", "loadstring", "loadfile", "dofile", "require", "package", "debug", "print", "coroutine")] string name
    ) => Assert.That(await AskAsync("EVAL", $"return {name}", "0"), Does.Contain($"nonexistent global variable '{name}'"));

    [Test]
    public async Task Metamethod_WithManyParametersAndDots_Runs(
        [Values("t.x = 1", "return t.x", "return t + 1", "return -t", "return t < t", "return t .. 'x'", "for _ in f do break end")]
            string use
    )
    {
        var parameters = string.Join(", ", Enumerable.Range(0, 100).Select(static i => $"p{i}"));
        var source = $$"""
            local function f({{parameters}}, ...) {{parameters}} = 1 return 1 end
            local t = setmetatable({}, {__index = f, __newindex = f, __add = f, __unm = f, __lt = f, __concat = f})
            {{use}}
            """;

        Assert.That(await AskAsync("EVAL", source, "0"), Does.Not.StartWith("-"));
    }

    [Test]
    public async Task Scripts_LoopingAtOnce_EndWhileTheNodeServesOthers()
    {
        string[] sources =
        [
            "while true do end",
            "local function f() return f() end f()",
            "while true do pcall(function() while true do end end) end",
            "for _ in math.abs, 1 do end",
            "return ('a'):rep(99):match(('a*'):rep(30) .. 'b')",
            "table.insert({}, -2e9, 1)",
            "local t = {} setmetatable(t, {__index = t}) pcall(function() return t.x end) while true do end",
        ];
        var loops = Task.WhenAll(sources.Select(RunAsync));

        await Wait.UntilAsync(async () =>
        {
            Assert.That(await AskAsync("EVAL", "return 1", "0"), Is.EqualTo(":1"));
            return loops.IsCompleted;
        });

        Assert.That(await loops, Is.All.Contains("exceeded its limit"));
    }

    [Test]
    public async Task Scripts_AllocatingAtOnce_StayWithinTheHeap()
    {
        const string Source = Megabyte + "local t = {} for i = 1, 999 do t[i] = s .. i end";

        var replies = await Task.WhenAll(Enumerable.Repeat(Source, 40).Select(RunAsync));

        Assert.That(replies, Is.All.Match($"{MemoryError}|too many slow scripts"));
    }

    [Test]
    public async Task Scripts_ThatHaveEnded_KeepNoMemory()
    {
        const string Source =
            "local s = ('x'):rep(2e7) local function f(n) if n > 0 then pcall(f, n - 1) end return #s end return f(ARGV[1] + 0)";
        for (var depth = 10; depth > 0; depth--)
        {
            Assert.That(await AskAsync("EVAL", Source, "0", $"{depth}"), Does.Match("^:20000000|limit of time"));
        }
    }

    /// <summary>The port closes a connection that needs more than 2 s for so long a reply.</summary>
    [Test]
    public async Task Transaction_WithManyLongReplies_StaysWithinTheHeap()
    {
        using var client = await PlainClient.ConnectAsync(_port);
        await client.AskAsync("MULTI");
        for (var i = 0; i < 12; i++)
        {
            await client.AskAsync(
                "EVAL",
                "local t = {} for i = 1, 400 do t[i] = 1 end local u = {} for i = 1, 400 do u[i] = t end return u",
                "0"
            );
        }

        client.SendRaw("EXEC\r\nQUIT\r\n");
        Assert.That((await client.ReadToEndAsync())[^200..], Does.Match("the unsent replies exceed|does not fit into"));
    }

    [Test]
    public async Task Kill_DuringALoop_EndsTheScript()
    {
        var loop = RunAsync("while true do end");

        await Wait.UntilAsync(async () => await AskAsync("SCRIPT", "KILL") == "+OK" || loop.IsCompleted);

        Assert.That(await loop, Does.Contain("Script killed"));
    }

    /// <summary>Runs the source after a write, and inside a <c>pcall</c> that must not catch the limit.</summary>
    private Task<string> RunAsync(string source) =>
        AskAsync("EVAL", $"redis.call('set', 'written', 1) return {{pcall(function() {source} end)}}", "0");

    private async Task<string> AskAsync(params string[] command)
    {
        using var client = await PlainClient.ConnectAsync(_port);
        return await client.AskAsync(command);
    }
}
