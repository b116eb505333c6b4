namespace DistCache.Redis.Scripts;

/// <summary>The global functions.</summary>
internal static class BaseFunctions
{
    /// <summary>Redis runs out of stack after about this many calls of a failing error handler.</summary>
    private const int HandlerAttempts = 200;

    public static readonly Library All = new()
    {
        { "_VERSION", "Lua 5.1" },
        { "assert", static call => call.Any(0).ToBoolean() ? call.Values.ToArray() : throw AssertionError(call) },
        { "error", Raise },
        { "pcall", CallProtected },
        { "xpcall", CallWithHandler },
        { "select", Select },
        { "tonumber", ToNumber },
        { "tostring", ToText },
        { "type", static call => call.Any(0).TypeName },
        { "unpack", TableFunctions.Unpack },
        { "rawequal", static call => call.Any(0) == call.Any(1) },
        { "rawget", static call => call.Table(0)[call.Any(1)] },
        { "rawset", SetRaw },
        { "next", Next },
        { "getmetatable", static call => GetMetatable(call.Any(0)) },
        { "setmetatable", SetMetatable },
        { "pairs", Pairs },
        { "ipairs", IndexedPairs },
    };

    private static readonly LibraryFunction NextPair = new(Next);

    private static readonly LibraryFunction NextItem = new(static call =>
        call.Integer(1) + 1 is var index && call.Table(0)[index] is { IsNil: false } item ? [index, item] : []
    );

    private static LuaValue SetRaw(LibraryCall call)
    {
        call.Table(0)[call.Any(1)] = call.Any(2);
        return call[0];
    }

    private static LuaValue[] Next(LibraryCall call) => call.Table(0).Next(call[1]) is var (key, value) ? [key, value] : [LuaValue.Nil];

    private static LuaValue GetMetatable(LuaValue value) =>
        Operators.Metamethod(value, "__metatable") is { IsNil: false } shown ? shown : Operators.MetatableOf(value) ?? LuaValue.Nil;

    private static LuaValue SetMetatable(LibraryCall call)
    {
        var table = call.Table(0);
        if (call.Count < 2 || call[1].Reference is not (null or LuaTable))
        {
            throw call.Bad(1, "nil or table expected");
        }

        Operators.Writable(table).Metatable = Operators.Metamethod(table, "__metatable").IsNil
            ? call[1].Reference as LuaTable
            : throw Sandbox.Error("cannot change a protected metatable");
        return table;
    }

    private static LuaValue[] Pairs(LibraryCall call) => [NextPair, call.Table(0), LuaValue.Nil];

    private static LuaValue[] IndexedPairs(LibraryCall call) => [NextItem, call.Table(0), 0];

    private static ScriptError AssertionError(LibraryCall call) =>
        Sandbox.Error(call.Has(1) ? LuaText.BeforeZero(call.Text(1)) : "assertion failed!");

    private static LuaValue Raise(LibraryCall call) =>
        throw (
            call.Integer(1, 1) is > 0 and var level && LuaText.Of(call[0]) is { } message
                ? Sandbox.Error(message, level)
                : new ScriptError(call[0])
        );

    /// <summary>As in Redis, an error table is returned as its message.</summary>
    private static LuaValue[] CallProtected(LibraryCall call) =>
        Sandbox.Current.TryCall(call.Any(0), [.. call.Values[1..]], out var results)
            ? [true, .. results]
            : [false, LuaReplies.ErrorOf(results[0]) ?? results[0]];

    private static LuaValue[] CallWithHandler(LibraryCall call)
    {
        var handler = call.Any(1);
        if (Sandbox.Current.TryCall(call[0], [], out var results))
        {
            return [true, .. results];
        }

        // An error of the handler goes to the handler again.
        for (var i = 0; i < HandlerAttempts && handler.Reference is LuaFunction; i++)
        {
            if (Sandbox.Current.TryCall(handler, results, out results))
            {
                return [false, results.FirstOrDefault()];
            }
        }

        return [false, "error in error handling"];
    }

    private static LuaValue[] Select(LibraryCall call)
    {
        if (call[0].Reference is string and ['#', ..])
        {
            return [call.Count - 1];
        }

        var index = call.Integer(0);
        var first = index < 0 ? call.Count + index : Math.Min(index, call.Count);
        return first > 0 ? call.Values[first..].ToArray() : throw call.Bad(0, "index out of range");
    }

    private static LuaValue ToNumber(LibraryCall call) =>
        call.Integer(1, 10) switch
        {
            10 => LuaText.ToNumber(call.Any(0)),
            >= 2 and <= 36 and var radix => LuaText.ToNumber(call.Text(0), radix),
            _ => throw call.Bad(1, "base out of range"),
        } ?? LuaValue.Nil;

    private static LuaValue ToText(LibraryCall call) =>
        call.Any(0).TryRead<LuaTable>(out var table) && table.Metatable?["__tostring"] is { Type: not LuaValueType.Nil } convert
            ? Sandbox.Current.Call(convert, table).FirstOrDefault()
            : call[0].ToString();
}
