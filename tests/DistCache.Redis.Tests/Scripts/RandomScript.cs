using System.Text.RegularExpressions;

namespace DistCache.Redis.Tests;

/// <summary>Random Lua programs that end and raise no error. They find instructions that the interpreter gets wrong.</summary>
internal static class RandomScript
{
    /// <summary>@S stands for a statement, @E for a number, @C for a condition, @L for a list and @V for a variable.</summary>
    private const string Program = """
        local out, u = {}, 1
        local function none() end
        local function two(x, y) return x or 0, y or 9 end
        local function all(...) return ... end
        local function rest(x, y, ...) return y or 5, ... end
        local function tail(...) return two(...) end
        local m = {__index = function(_, k) return k end, __add = function(_, x) return x end, __call = function(_, ...) return ... end,
            __lt = function() return true end, __newindex = function(_, k, v) u = v end, __concat = function() return '3' end}
        local o = setmetatable({get = function(_, x) return x or 4 end}, m)
        local p = setmetatable({n = 6}, {__index = function(...) return function(self, ...) return self.n, ... end end,
            __eq = two, __le = none, __len = error, __unm = function(...) return select('#', ...) end, __mod = function() return u, 1 end})
        local function holes(...) return #{...}, select('#', unpack({nil, ...})) end
        local function main(a, b, ...) local c = 3; @S; @S; @S; @S; return a, b, c, u, @L end
        return {out, main(1, 2, unpack({5, 6}, 1, ARGV[1]))}
        """;

    /// <summary>The first two templates of each kind end the nesting.</summary>
    private static readonly Dictionary<char, string[]> Templates = new()
    {
        ['V'] = ["a", "b", "c", "u"],
        ['E'] = Split(
            "@V|7|(@E + @E)|(@E * @E % 11)|(@C and @E or @E)|#{@L}|select('#', @L)|(two(@L))|o[@E]|(o + @E)|o:get(@L)|#('x' .. @E .. @E)|"
                + "math.max(0, @L)|tonumber(o .. @E)|('abc'):len()|({x = @E, @L}).x|#KEYS|(none() or @E)|"
                + "0xA|.5e1|('0x2' * @E)|(@E % -3)|(-p)|#p|(p % @E)|#{@E, nil, @L}|(function(...) return arg.n end)(@L)"
        ),
        ['C'] = Split("a < b|none()|@E == @E|@E <= @E|not (@C)|(@C or @C)|(@C and @C)|o < o|@E ~= nil|redis|p == nil|p == o|p <= p|o >= o"),
        ['L'] = Split(
            "...|@V|@E|@E, @L|none(@L)|two(@L)|all(@L)|rest(@L)|tail(@L)|o(@L)|unpack({@L})|select(2, pcall(rest, @L))|"
                + "select(2, pcall(two, @L))|(function(...) return @L end)(@L)|p:any(@L)|holes(@E, nil, @L)"
        ),
        ['S'] = Split(
            "@V = @E|out[#out + 1] = {@L}|local @V = @E|a, c = two(@L)|if @C then @S else @S end|for i = 1, 2 do @S; @S end|o.x = @E|"
                + "for _, c in ipairs({@L}) do @S end|for _, b in pairs({@E}) do @S end|while @C do @S; break end|repeat @S until true|"
                + "local x, y, z = @L; @S; table.insert(out, {x or 'n', y or 'n', z or 'n'})|pcall(function(...) @S; error() end, @L)|"
                + "local function f(...) @S; return @L end; @S; table.insert(out, {f(@L)})|@S; @S|none(@L)|"
                + "for a, x in function(_, i) if not i then return 1 end end do @S; u = x or u end|"
                + "for a, x in function(...) if not select(2, ...) then return two(1) end end do @S; u = x end|"
                + "local t = {}; t[a], @V, t[(c)], c = @E, @E, @E, @E; table.insert(out, {next(t)})|"
                + "local t = {}; table.insert(out, t); t[1], t = @E, {}|table.insert(out, {tostring(not (@C)), type(@C and nil or @C)})|"
                + "p.n = @E|@V, p.n, @V = @E, @E, @E|for b = '2', 1, -0.5 do @S; if @C then break end end|"
                + "for w, x in ('a b'):gmatch('%a') do u = x or #w; @S end|table.sort({1, 2}, function(x, y) return rawequal(x, y) end)"
        ),
    };

    public static string Create(Random random) => Expand(Program, random, depth: 4);

    /// <summary>A program that returns the length and the keys of a table after each of many changes.</summary>
    public static string ChangeTable(Random random)
    {
        var range = random.Next(4, 40);
        string Pick(string choices) => random.GetItems(Split(choices), 1)[0].Replace("@", $"{random.Next(range)}");
        var items = Enumerable.Range(0, random.Next(range)).Select(_ => Pick("1,|1,|nil,|[@] = 1,|k@ = 1,"));
        var changes = Enumerable
            .Range(0, 60)
            .Select(_ =>
                Pick(
                    "t[@] = 1|t[@] = 2|t[@] = nil|t.k@ = 1|t.k@ = nil|t[@ / 4 - 2.5] = 1|t[@ > 3] = 1|t[#t + 1] = 1|table.insert(t, @, 1)|"
                        + "table.remove(t)|table.remove(t, @)|t[next(t) or 1] = nil|rawset(t, @, nil)"
                )
            );
        return $$"""
            local out, t = {}, { {{string.Concat(items)}} {{Pick("|unpack({1, nil, 3}, 1, @)")}} }
            local function look() out[#out + 1] = '|' .. #t for k in pairs(t) do out[#out + 1] = tostring(k) end end
            look() {{string.Join(" look() ", changes)}}
            return table.concat(out, ' ')
            """;
    }

    private static string[] Split(string templates) => templates.Split('|');

    private static string Expand(string template, Random random, int depth) => Regex.Replace(template, "@.", mark =>
        {
            var choices = Templates[mark.Value[1]];
            return Expand(choices[random.Next(depth > 0 ? choices.Length : 2)], random, depth - 1);
        });
}
