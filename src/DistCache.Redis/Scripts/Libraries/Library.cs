namespace DistCache.Redis.Scripts;

/// <summary>Functions and constants for scripts. Each function counts its loops and its memory towards the script's budget.</summary>
internal sealed class Library : Dictionary<string, LuaValue>
{
    /// <summary>The most values that a function returns, as in Redis.</summary>
    public const int MaximumResults = 8_000;

    private LuaTable? _template;

    /// <summary>As in Lua, the error names the function as its caller does, and does not count the object of a method call.</summary>
    public static ScriptError BadArgument(int index, string reason) =>
        Sandbox.Error(
            Sandbox.Current.Stack.FrameAt(1)?.Callee switch
            {
                { Kind: "method" } method when index == 0 => $"calling '{method.Name}' on bad self ({reason})",
                { Kind: "method" } method => $"bad argument #{index} to '{method.Name}' ({reason})",
                var callee => $"bad argument #{index + 1} to '{callee?.Name ?? "?"}' ({reason})",
            }
        );

    public void Add(string name, Func<LibraryCall, LuaValue[]> run) => Add(name, new LibraryFunction(run));

    public void Add(string name, Func<LibraryCall, LuaValue> run) => Add(name, new LibraryFunction(call => [run(call)]));

    /// <summary>A table for one run, so that no script can change what another script sees.</summary>
    public LuaTable Copy() => (_template ??= ToTable()).Copy();

    private LuaTable ToTable()
    {
        var table = new LuaTable(0, Count);
        foreach (var (name, value) in this)
        {
            table[name] = value;
        }

        return table;
    }
}

/// <summary>The arguments of a library function, with the conversions and error messages of Lua 5.1.</summary>
internal readonly ref struct LibraryCall(ReadOnlySpan<LuaValue> values)
{
    public ReadOnlySpan<LuaValue> Values { get; } = values;

    public int Count => Values.Length;

    public LuaValue this[int index] => index < Count ? Values[index] : LuaValue.Nil;

    public bool Has(int index) => this[index].Type != LuaValueType.Nil;

    public LuaValue Any(int index) => index < Count ? Values[index] : throw Bad(index, "value expected");

    public string Text(int index) => LuaText.Of(this[index]) ?? throw Expected(index, "string");

    public double Number(int index) => LuaText.ToNumber(this[index]) ?? throw Expected(index, "number");

    public int Integer(int index) => (int)Number(index);

    public int Integer(int index, int fallback) => Has(index) ? Integer(index) : fallback;

    public LuaTable Table(int index) => this[index].TryRead<LuaTable>(out var table) ? table : throw Expected(index, "table");

    public LuaValue Function(int index) => this[index].Reference as LuaFunction ?? throw Expected(index, "function");

    public ScriptError Bad(int index, string reason) => Library.BadArgument(index, reason);

    private ScriptError Expected(int index, string type) =>
        Bad(index, $"{type} expected, got {(index < Count ? this[index].TypeName : "no value")}");
}
