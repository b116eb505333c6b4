namespace DistCache.Redis.Tests;

/// <summary>Scripts on a real Redis and on the port: operators and functions with all kinds of values, and random tables.</summary>
[Category("Processes")]
internal sealed class LanguageComparisonTests
{
    /// <summary>The sign of a computed NaN depends on the processor.</summary>
    private const string Prelude = """
        local function show(...)
            local t = {...}
            for i = 1, select('#', ...) do
                local v = t[i]
                t[i] = v ~= v and 'nan' or type(v) .. ' ' .. ((type(v) == 'table' or type(v) == 'function') and '' or tostring(v))
            end
            return table.concat(t, ', ')
        end
        local meta = {}
        for name in ('add sub mul div mod pow unm concat len eq lt le call index newindex tostring'):gmatch('%a+') do
            meta['__' .. name] = function(...) return name .. '(' .. show(...) .. ')', 'surplus' end
        end

        """;

    /// <summary>
    /// A garbage collection in Redis drops the keys whose values are nil, which changes when a table grows, and so its order. The moment
    /// of a collection depends on the version of Redis and on the earlier scripts.
    /// </summary>
    private const string NoCollection = "collectgarbage('stop') ";

    private const string Values = """
        nil, false, true, 0, 2, -1, 2.5, -7.5, 16, '', '2', ' 0x10 ', 'abc', 'a\0b', '%', {}, {3, 1, 2}, show,
        setmetatable({}, meta), setmetatable({}, meta), setmetatable({}, {__lt = meta.__lt, __eq = show})
        """;

    private RedisServer _server;
    private RedisNodes _nodes;

    private static IEnumerable<string> Statements =>
        [
            .. "+ - * / % ^ .. == ~= and or".Split(' ').Select(static symbol => $"return a {symbol} b"),
            // Redis orders strings by its locale.
            .. "< <= > >=".Split(' ').Select(static symbol => $"return type(a) .. type(b) == 'stringstring' or a {symbol} b"),
            .. "-a|#a|a[b]|a(b)|a:len(b)|1 .. a .. b .. 2|('abc'):sub(a, b)|('a2%'):gsub(a, b)|('abc'):byte(a, b)|('abc'):find(a, b)"
                .Split('|')
                .Select(static expression => $"return {expression}"),
            "a[b] = 1 return a[b]",
            "for i = a, 1, b do return i end",
            "for k, v in a, b do return k, v end",
            "local t = {1, 2, 3} table.insert(t, a, b) return #t, unpack(t, -1, 5)",
        ];

    private static string[] Functions =>
        """
            assert select tonumber unpack next rawget rawequal getmetatable setmetatable string.rep string.char string.match string.format
            table.concat table.remove table.maxn math.max math.min math.fmod math.modf math.ldexp math.frexp math.ceil math.deg
            bit.band bit.tohex bit.rshift cmsgpack.pack
            """.Split([' ', '\r', '\n'], StringSplitOptions.RemoveEmptyEntries);

    [OneTimeSetUp]
    public async Task StartAsync() => (_server, _nodes) = (await RedisServer.StartAsync(), await RedisNodes.StartAsync(1));

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await (_nodes?.DisposeAsync() ?? default);
        await (_server?.DisposeAsync() ?? default);
    }

    [TestCaseSource(nameof(Statements))]
    public Task Statement_WithAllPairsOfValues_GivesTheResultOrErrorOfRedis(string statement) =>
        CompareAsync(ForPairs(Values, Values, $"pcall(function(a, b) {statement} end, a, b)"));

    /// <summary>Which of two bad arguments Redis names depends on its C compiler.</summary>
    [TestCaseSource(nameof(Functions))]
    public Task Function_WithAllPairsOfValues_GivesTheResultOfRedis(string name) =>
        CompareAsync(ForPairs(Values, Values, $"xpcall(function() return {name}(a, b) end, type)"));

    [Test]
    public Task Format_WithAllFlags_IsAsInRedis([Values('d', 'u', 'x', 'X', 'o', 'e', 'f', 'g', 'G', 's', 'q')] char style) =>
        CompareAsync(
            ForPairs(
                "'', '8', '-8', '08', '+', ' ', '#', '.0', '#.0', '08.3', '+#012', '.20', '.1', '.2'",
                "0, 1, -1, 0.5, 1.5, 2.5, 0.125, 25, 255, -0.00001, 0.0001, 123456789, 2 ^ 53, 1 / 3",
                $"('%' .. a .. '{style}'):format(b)"
            )
        );

    [Test]
    public Task Text_AsANumber_IsAsInRedis() =>
        CompareAsync(
            ForPairs(
                @"'1', '-1', '+1', '--1', '- 1', '1.', '.', '.1', '1e', '1e1', '1e999', '0x', '-0xA', '0x.8', '0x1.8p1', '0x1p', '\t1\n', "
                    + @"'1 1', '1\0x', '\160' .. 1, 'inf', '-Infinity', 'nan', '1f', ('f'):rep(20), '0x' .. ('f'):rep(20)",
                "10, 2, 16, 36",
                "tonumber(a, b)"
            )
        );

    [Test]
    public Task Reply_WithABigNumberOrVerbatimString_IsAStringAsInRedis() =>
        CompareAsync("return {{big_number = '123'}, {verbatim_string = {format = 'txt', string = 'x'}}, {verbatim_string = {}}}");

    [Test]
    public Task Tables_ChangedAtRandom_HaveTheLengthAndOrderOfRedis() =>
        CompareAsync([.. Enumerable.Range(0, 200).Select(static seed => $"-- Seed {seed}\n{RandomScript.ChangeTable(new Random(seed))}")]);

    [Test]
    public Task Constructor_WithManyItemsAndConstants_IsAsInRedis([Values(49, 50, 51, 300, 513, 26_000)] int count) =>
        CompareAsync(
            $"local t = {{{string.Join(',', Enumerable.Range(1, count).Select(static i => i % 7 == 0 ? "nil" : $"{i % 999}"))}, 1}} "
                + $"t.last = t[{count - 2}] return show(#t, t.last, ('x'):upper(), t.last == 0.25, math.pi)"
        );

    private static string ForPairs(string lefts, string rights, string expression) =>
        $$"""
            local function left() return {{lefts}} end
            local function right() return {{rights}} end
            local lines = {}
            for i = 1, select('#', left()) do for j = 1, select('#', right()) do
                local a, b = select(i, left()), select(j, right())
                lines[#lines + 1] = show(a, b) .. ' gives ' .. show({{expression}})
            end end
            return table.concat(lines, '|')
            """;

    private async Task CompareAsync(params string[] scripts)
    {
        using var theirs = await PlainClient.ConnectAsync(_server.Port);
        using var ours = await _nodes.ConnectAsync();
        foreach (var script in scripts)
        {
            var (expected, actual) = (
                await theirs.AskAsync("EVAL", NoCollection + Prelude + script, "0"),
                await ours.AskAsync("EVAL", Prelude + script, "0")
            );
            var differences = expected.Split('|').Zip(actual.Split('|')).Where(static pair => pair.First != pair.Second);

            Assert.That(expected, Does.Not.StartWith("-"));
            Assert.That(actual, Is.EqualTo(expected), $"{script.Split('\n')[0]}\n{string.Join('\n', differences.Take(5))}");
        }
    }
}
