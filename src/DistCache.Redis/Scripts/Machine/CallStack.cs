using Lua.Runtime;

namespace DistCache.Redis.Scripts;

/// <summary>The running functions of one script. Each call in Lua is a call on the thread's stack, except for a tail call.</summary>
internal sealed class CallStack(ScriptBudget budget)
{
    private const int MaximumArguments = 30_000;

    /// <summary>A library function has no frame.</summary>
    private readonly List<(Frame? Frame, LuaValue Function, LuaValue[] Arguments)> _calls = [];
    private readonly List<object?> _held = [];

    /// <summary>The current line of the innermost function of the script.</summary>
    public int Line => _calls.FindLast(static call => call.Frame is not null).Frame?.Instruction.Line ?? 1;

    /// <summary>The running library function was called as a statement, so the script never sees its results.</summary>
    public bool DiscardsResults =>
        FrameAt(_calls[^2].Function == BaseFunctions.All["pcall"] ? 2 : 1)?.Instruction is { Code: OpCode.Call, C: 1 };

    /// <summary>Level 0 is the running function, and 1 its caller. Null for a library function, or if a tail call has ended it.</summary>
    public Frame? FrameAt(int level)
    {
        var index = _calls.Count - 1;
        for (; index >= 0 && level > 0; index--)
        {
            level -= 1 + (_calls[index].Frame?.TailCalls ?? 0);
        }

        return level == 0 && index >= 0 ? _calls[index].Frame : null;
    }

    /// <summary>Counts an object as the script's memory until the running library function returns.</summary>
    public void Hold(object unfinished) => _held.Add(unfinished);

    /// <summary>Calls a function, which may overwrite the array of arguments.</summary>
    public LuaValue[] Call(LuaValue function, LuaValue[] arguments)
    {
        var callee = Resolve(function, ref arguments);
        var held = _held.Count;
        _calls.Add((null, callee, arguments));
        try
        {
            budget.Check();
            return callee is Closure closure ? Run(new Frame(closure, arguments, tailCalls: 0)) : ((LibraryFunction)callee).Run(arguments);
        }
        finally
        {
            _calls[^1].Frame?.Leave();
            _calls.RemoveAt(_calls.Count - 1);
            _held.RemoveRange(held, _held.Count - held);
        }
    }

    /// <summary>The first result of a call. The caller keeps the arguments, so they count even if the function drops them.</summary>
    public LuaValue CallHolding(LuaValue function, params LuaValue[] arguments)
    {
        foreach (var argument in arguments)
        {
            _held.Add(argument.Reference);
        }

        // After an error, the enclosing call releases them.
        var results = Call(function, arguments);
        _held.RemoveRange(_held.Count - arguments.Length, arguments.Length);
        return results.FirstOrDefault();
    }

    /// <summary>The function that a call of the value runs. With <c>__call</c>, the value becomes the first argument.</summary>
    public LuaFunction Resolve(LuaValue value, ref LuaValue[] arguments)
    {
        if (_calls.Count >= Sandbox.MaximumDepth || arguments.Length > MaximumArguments)
        {
            throw budget.Exceed($"depth ({Sandbox.MaximumDepth} nested calls, {MaximumArguments} arguments)");
        }

        if (value.Reference is LuaFunction function)
        {
            return function;
        }

        // No census finds the caller's array, so it must not keep the values alive.
        var given = arguments;
        arguments = [value, .. given];
        Array.Clear(given);
        return Operators.Metamethod(value, "__call").Reference as LuaFunction ?? throw Operators.Unfit("call", value);
    }

    public void AddTo(MemoryCensus census)
    {
        census.AddBytes((long)_held.Capacity * IntPtr.Size);
        _held.ForEach(census.Add);
        foreach (var (frame, function, arguments) in _calls)
        {
            census.Add(function.Reference);
            census.AddValues(arguments);
            frame?.AddTo(census);
        }
    }

    private LuaValue[] Run(Frame frame)
    {
        while (true)
        {
            _calls[^1] = _calls[^1] with { Frame = frame };
            var (results, successor) = frame.Run();
            if (successor is null)
            {
                return results;
            }

            frame.Leave();
            frame = successor;
        }
    }
}
