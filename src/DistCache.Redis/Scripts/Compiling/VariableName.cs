using Lua.Runtime;

namespace DistCache.Redis.Scripts;

/// <summary>What an error message calls a value, such as <c>local 'count'</c> or <c>field 'name'</c>.</summary>
internal sealed record VariableName(string Kind, string Name)
{
    /// <summary>Where a register has got its value from, at the position of an instruction; null for an intermediate result.</summary>
    public static VariableName? Find(FunctionCode code, int position, int register)
    {
        if (code.Locals.Where(local => local.StartPc <= position && position < local.EndPc).ElementAtOrDefault(register).Name is { } name)
        {
            return new("local", name);
        }

        return LastWrite(code, position, register) switch
        {
            { Code: OpCode.Move } move when move.B < move.A => Find(code, position, move.B),
            { Code: OpCode.GetUpVal } read => new("upvalue", code.Upvalues[read.B].Name),
            { Code: OpCode.GetTabUp } read => new("global", KeyOf(read)),
            { Code: OpCode.GetTable } read => new("field", KeyOf(read)),
            { Code: OpCode.Self } read => new("method", KeyOf(read)),
            _ => null,
        };

        string KeyOf(Operation read) => code.Constants.ElementAtOrDefault(read.C - Operation.FirstConstant).Reference as string ?? "?";
    }

    /// <summary>Assumes that each jump towards the position was taken.</summary>
    private static Operation? LastWrite(FunctionCode code, int position, int register)
    {
        Operation? last = null;
        for (var at = 0; at < position; at++)
        {
            var next = code.Operations[at];
            if (next is { Code: OpCode.Jmp, B: > 0 } && at + next.B < position)
            {
                at += next.B;
            }
            else if (next.Code == OpCode.LoadNil ? next.A <= register && register <= next.A + next.B : next.A == register && next.SetsA)
            {
                last = next;
            }
        }

        return last;
    }
}
