using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace DistCache.Redis.Scripts;

internal enum LuaValueType
{
    Nil,
    Boolean,
    Number,
    String,
    Table,
    Function,
    UserData,
}

/// <summary>A value of a script. Its equality is that of <c>rawequal</c>.</summary>
internal readonly record struct LuaValue
{
    private static readonly object NumberTag = new();
    private static readonly object TrueTag = new();
    private static readonly object FalseTag = new();

    private LuaValue(object reference, double number = 0) => (Reference, Number) = (reference, number);

    public static LuaValue Nil => default;

    /// <summary><c>cjson.null</c>, the only userdata.</summary>
    public static LuaValue JsonNull { get; } = new(new object());

    /// <summary>The string, table or function. Other types have a tag here.</summary>
    public object? Reference { get; }

    /// <summary>Valid only if <see cref="IsNumber"/>.</summary>
    public double Number { get; }

    public bool IsNil => Reference is null;

    public bool IsNumber => Reference == NumberTag;

    public LuaValueType Type =>
        Reference switch
        {
            null => LuaValueType.Nil,
            _ when IsNumber => LuaValueType.Number,
            string => LuaValueType.String,
            LuaTable => LuaValueType.Table,
            LuaFunction => LuaValueType.Function,
            _ => Reference == TrueTag || Reference == FalseTag ? LuaValueType.Boolean : LuaValueType.UserData,
        };

    public string TypeName =>
        Type switch
        {
            LuaValueType.Nil => "nil",
            LuaValueType.Boolean => "boolean",
            LuaValueType.Number => "number",
            LuaValueType.String => "string",
            LuaValueType.Table => "table",
            LuaValueType.Function => "function",
            _ => "userdata",
        };

    public static implicit operator LuaValue(bool value) => new(value ? TrueTag : FalseTag);

    public static implicit operator LuaValue(double value) => new(NumberTag, value);

    public static implicit operator LuaValue(string value) => new(value);

    public static implicit operator LuaValue(LuaObject value) => new(value);

    public bool ToBoolean() => Reference is not null && Reference != FalseTag;

    public T Read<T>()
        where T : class => (T)Reference!;

    public bool TryRead<T>([NotNullWhen(true)] out T? value)
        where T : class => (value = Reference as T) is not null;

    public bool Equals(LuaValue other) =>
        Reference == other.Reference ? Number == other.Number : Reference is string text && text == other.Reference as string;

    /// <summary>For strings, numbers and booleans this is Redis' hash, which decides the order of <c>pairs</c>.</summary>
    public override int GetHashCode()
    {
        if (Reference is string text)
        {
            var hash = text.Length;
            for (var i = text.Length - 1; i >= 0; i--)
            {
                hash ^= (hash << 5) + (hash >>> 2) + text[i];
            }

            return hash;
        }

        var bits = Number == 0 ? 0 : BitConverter.DoubleToInt64Bits(Number);
        return Reference is LuaObject ? RuntimeHelpers.GetHashCode(Reference)
            : Reference == TrueTag ? 1
            : (int)bits + (int)(bits >> 32);
    }

    /// <summary>The result of <c>tostring</c> without a metamethod.</summary>
    public override string ToString() =>
        Type switch
        {
            LuaValueType.Nil => "nil",
            LuaValueType.Boolean => ToBoolean() ? "true" : "false",
            LuaValueType.UserData => "userdata: (nil)",
            _ => LuaText.Of(this) ?? $"{TypeName}: 0x{Read<LuaObject>().Address:x12}",
        };
}
