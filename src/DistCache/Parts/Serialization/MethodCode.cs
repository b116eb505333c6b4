using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;

namespace DistCache.Serialization;

/// <summary>Recognizes idioms in the IL of the application's methods. Native AOT has no IL, so nothing is recognized there.</summary>
[UnconditionalSuppressMessage("Trimming", "IL2026", Justification = "Only the code that the trimmer has kept can run.")]
internal static class MethodCode
{
    /// <summary>The most methods that are followed from one getter. Generic methods can call ever new instantiations.</summary>
    private const int MostMethods = 100;

    private static readonly Dictionary<short, OpCode> Codes = typeof(OpCodes)
        .GetFields()
        .Select(static field => (OpCode)field.GetValue(null)!)
        .ToDictionary(static code => code.Value);

    /// <summary>Whether a getter only returns the field, or a view or copy of it such as <c>_lines.AsReadOnly()</c>.</summary>
    public static bool Returns(MethodInfo? getter, FieldInfo field) =>
        Read(getter) is [_, var load, .. var calls, _]
        && load.Uses(field)
        && calls.TrueForAll(static call => call.Member?.Name is "AsReadOnly" or "ToList" or "ToArray");

    /// <summary>
    /// Whether a method memoizes in the field, as <c>_total ??= Sum(Lines)</c> does. The method tests the field, and then stores a value
    /// that it computes from the object and from no argument. <c>_errors ??= []</c> computes nothing, so that field may hold data.
    /// </summary>
    public static bool Memoizes(MethodInfo method, FieldInfo field)
    {
        var code = Read(method);
        var store = code.FindLastIndex(one => one.Code == OpCodes.Stfld && one.Uses(field));
        var test = store < 1 ? -1 : code.FindLastIndex(store - 1, one => one.Uses(field));
        var between = test < 0 ? [] : code[test..store];
        var arguments = between.FindAll(static one => one.LoadsArgument);

        // The first "this" is the target of the store.
        return method.ReturnType != typeof(void)
            && between.Exists(static one => one.Code.FlowControl == FlowControl.Cond_Branch)
            && arguments.Count > 1
            && arguments.TrueForAll(static one => one.Code == OpCodes.Ldarg_0);
    }

    public static bool Uses(MethodInfo? method, FieldInfo field) => Read(method).Exists(one => one.Uses(field));

    /// <summary>Whether a method stores anything but null or 0 in the field.</summary>
    public static bool Fills(MethodBase method, FieldInfo field)
    {
        var code = Read(method);
        return code.Zip(code.Skip(1))
            .Any(pair =>
                pair.Second.Code == OpCodes.Stfld
                && pair.Second.Uses(field)
                && pair.First.Code != OpCodes.Ldnull
                && pair.First.Code != OpCodes.Ldc_I4_0
            );
    }

    public static bool IsEmpty(MethodBase method) =>
        Read(method).TrueForAll(static one => one.Code == OpCodes.Nop || one.Code == OpCodes.Ret);

    /// <summary>The fields and methods that a method uses, directly or through other methods of the application.</summary>
    public static HashSet<MemberInfo> FindUses(MethodBase method)
    {
        HashSet<MemberInfo> uses = [];
        Queue<MethodBase> open = new([method]);
        for (var count = 0; count < MostMethods && open.TryDequeue(out var next); count++)
        {
            foreach (var member in Read(next).Select(static one => one.Member).OfType<MemberInfo>().Where(uses.Add))
            {
                if (member is MethodBase { DeclaringType: { } type } called && !Members.IsOfFramework(type))
                {
                    open.Enqueue(called);
                }
            }
        }

        return uses;
    }

    /// <summary>Whether a read-only field has the same value in every object, because only a constant initializer sets it.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "A constructor that the trimmer has removed never runs.")]
    public static bool IsConstant(FieldInfo field) =>
        field.IsInitOnly
        && RuntimeFeature.IsDynamicCodeSupported
        && (field.FieldType.IsValueType || field.FieldType == typeof(string))
        && Array.TrueForAll(field.DeclaringType!.GetConstructors(Members.Declared), constructor =>
        {
            // Initializers run before the call of the base constructor.
            var code = Read(constructor);
            var store = code.FindLastIndex(one => one.Uses(field) && one.Code != OpCodes.Ldfld);
            var start = store < 1 ? 0 : code.FindLastIndex(store - 1, static one => one.Code == OpCodes.Stfld) + 1;
            return store < code.FindIndex(static one => one.Code == OpCodes.Call && one.Member is ConstructorInfo)
                && code[start..Math.Max(store, 0)]
                    .TrueForAll(static one => (!one.LoadsArgument || one.Code == OpCodes.Ldarg_0) && IsConstantPart(one.Member));
        });

    /// <summary>Some constants need a call, as <c>1.5m</c> and <c>TimeSpan.FromDays(1)</c> do.</summary>
    private static bool IsConstantPart(MemberInfo? member) =>
        member is null or FieldInfo { IsInitOnly: true }
        || member.DeclaringType?.Name is nameof(Decimal) or nameof(TimeSpan) or "Nullable`1";

    /// <summary>Decodes a method as ECMA-335, partition III, describes.</summary>
    private static List<Instruction> Read(MethodBase? method)
    {
        List<Instruction> instructions = [];
        ReadOnlySpan<byte> rest = RuntimeFeature.IsDynamicCodeSupported ? method?.GetMethodBody()?.GetILAsByteArray() : null;
        while (!rest.IsEmpty)
        {
            var code = Codes[rest[0] == 0xFE ? BinaryPrimitives.ReadInt16BigEndian(rest) : rest[0]];
            rest = rest[code.Size..];
            var hasMember = code.OperandType is OperandType.InlineField or OperandType.InlineMethod;
            instructions.Add(new Instruction(code, method!, hasMember ? BinaryPrimitives.ReadInt32LittleEndian(rest) : 0));
            var operandBytes = code.OperandType switch
            {
                OperandType.InlineNone => 0,
                OperandType.ShortInlineBrTarget or OperandType.ShortInlineI or OperandType.ShortInlineVar => 1,
                OperandType.InlineVar => 2,
                OperandType.InlineI8 or OperandType.InlineR => 8,
                OperandType.InlineSwitch => 4 + (4 * BinaryPrimitives.ReadInt32LittleEndian(rest)),
                _ => 4,
            };
            rest = rest[operandBytes..];
        }

        return instructions;
    }

    private readonly record struct Instruction(OpCode Code, MethodBase Method, int Token)
    {
        public MemberInfo? Member =>
            Token == 0
                ? null
                : Method.Module.ResolveMember(
                    Token,
                    Method.DeclaringType!.GenericTypeArguments,
                    Method.IsGenericMethod ? Method.GetGenericArguments() : null
                );

        public bool LoadsArgument => Code.Name!.StartsWith("ldarg", StringComparison.Ordinal);

        public bool Uses(FieldInfo field) => Code.OperandType == OperandType.InlineField && Member!.HasSameMetadataDefinitionAs(field);
    }
}
