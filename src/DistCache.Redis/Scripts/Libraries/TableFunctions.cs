namespace DistCache.Redis.Scripts;

/// <summary>The library <c>table</c>.</summary>
internal static class TableFunctions
{
    public static readonly Library All = new()
    {
        { "concat", Concatenate },
        { "foreach", static call => Visit(call.Table(0).Pairs, call.Function(1)) },
        { "foreachi", static call => Visit(ItemsOf(call.Table(0)), call.Function(1)) },
        { "getn", static call => call.Table(0).Length },
        { "maxn", static call => call.Table(0).Pairs.Select(static pair => IndexOf(pair.Key)).Append(0).Max() },
        { "insert", Insert },
        { "remove", Remove },
        { "sort", Sort },
        { "unpack", Unpack },
    };

    public static LuaValue[] Unpack(LibraryCall call)
    {
        var (table, first) = (call.Table(0), call.Integer(1, 1));
        var count = Math.Max(0, 1L + call.Integer(2, table.Length) - first);
        return count < Library.MaximumResults
            ? [.. Enumerable.Range(first, (int)count).Select(i => table[i])]
            : throw Sandbox.Error("too many results to unpack");
    }

    /// <summary>The value of a numeric key; 0 for any other key.</summary>
    public static double IndexOf(LuaValue key) => key.Type == LuaValueType.Number ? key.Number : 0;

    private static LuaValue Concatenate(LibraryCall call)
    {
        var (table, separator, output) = (call.Table(0), call.Has(1) ? call.Text(1) : "", LuaText.NewBuilder());
        for (long i = call.Integer(2, 1), last = call.Integer(3, table.Length); i <= last; i++)
        {
            var text = LuaText.Of(table[i])
                ?? throw Sandbox.Error($"invalid value ({table[i].TypeName}) at index {i} in table for 'concat'");
            output.Add(text).Add(i < last ? separator : "");
        }

        return output.ToString();
    }

    private static LuaValue[] Insert(LibraryCall call)
    {
        var table = call.Table(0);
        var end = table.Length + 1;
        var position = call.Count switch
        {
            2 => end,
            3 => call.Integer(1),
            _ => throw Sandbox.Error("wrong number of arguments to 'insert'"),
        };
        for (var i = end; i > position; i--)
        {
            Sandbox.Current.Budget.Step();
            table[i] = table[i - 1];
        }

        table[position] = call.Values[^1];
        return [];
    }

    private static LuaValue[] Remove(LibraryCall call)
    {
        var table = call.Table(0);
        var last = table.Length;
        var position = call.Integer(1, last);
        if (position < 1 || position > last)
        {
            return [];
        }

        var removed = table[position];
        for (var i = position; i <= last; i++)
        {
            Sandbox.Current.Budget.Step();
            table[i] = table[i + 1];
        }

        return [removed];
    }

    private static LuaValue[] Sort(LibraryCall call)
    {
        var table = call.Table(0);
        new TableSort(table, call.Has(1) ? call.Function(1) : LuaValue.Nil).Sort(1, table.Length);
        return [];
    }

    private static IEnumerable<(LuaValue Key, LuaValue Value)> ItemsOf(LuaTable table) =>
        Enumerable.Range(1, table.Length).Select(index => ((LuaValue)index, table[index]));

    /// <summary>Stops at the first result that is not nil.</summary>
    private static LuaValue[] Visit(IEnumerable<(LuaValue Key, LuaValue Value)> pairs, LuaValue visitor)
    {
        var results = pairs.Select(pair => Sandbox.Current.Stack.CallHolding(visitor, pair.Key, pair.Value));
        return [.. results.Where(static result => !result.IsNil).Take(1)];
    }
}
