namespace DistCache.Redis.Scripts;

/// <summary>Something with an identity that can refer to values.</summary>
internal abstract class LuaObject
{
    private static uint _addresses;

    /// <summary>What <c>tostring</c> shows. Scripts use that text as a key, so a hash code would not do.</summary>
    public uint Address
    {
        get
        {
            Interlocked.CompareExchange(ref field, Interlocked.Increment(ref _addresses), 0);
            return field;
        }
    }

    /// <summary>The latest <see cref="MemoryCensus"/> that has reached this object.</summary>
    public int CountedIn { get; set; }

    /// <summary>Adds all that this object refers to.</summary>
    public abstract void AddTo(MemoryCensus census);
}

internal abstract class LuaFunction : LuaObject;

/// <summary>A function of a library.</summary>
/// <param name="run">Its body.</param>
/// <param name="held">The values that the body keeps alive.</param>
internal sealed class LibraryFunction(Func<LibraryCall, LuaValue[]> run, params LuaValue[] held) : LuaFunction
{
    private const int BodyBytes = 512;

    public LuaValue[] Run(LuaValue[] arguments) => run(new LibraryCall(arguments));

    /// <inheritdoc/>
    public override void AddTo(MemoryCensus census)
    {
        // All runs share the functions that hold nothing.
        if (held.Length > 0)
        {
            census.AddBytes(BodyBytes);
            census.AddValues(held);
        }
    }
}

/// <summary>A function of the script, with the variables that it shares with the enclosing functions.</summary>
internal sealed class Closure(FunctionCode code, Upvalue[] upvalues) : LuaFunction
{
    public FunctionCode Code => code;

    public Upvalue[] Upvalues => upvalues;

    /// <inheritdoc/>
    public override void AddTo(MemoryCensus census)
    {
        census.AddBytes(upvalues.Length * IntPtr.Size);
        foreach (var upvalue in upvalues)
        {
            census.Add(upvalue);
        }
    }
}

/// <summary>A local variable that a closure uses. It stays in its register until its block ends.</summary>
internal sealed class Upvalue(LuaValue[] registers, int register) : LuaObject
{
    private LuaValue[]? _registers = registers;
    private LuaValue _closed;

    public ref LuaValue Value => ref _registers is null ? ref _closed : ref _registers[register];

    public void Close() => (_closed, _registers) = (Value, null);

    /// <inheritdoc/>
    public override void AddTo(MemoryCensus census) => census.Add(Value.Reference);
}
