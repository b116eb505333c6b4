using System.Buffers.Binary;

namespace DistCache.Redis.Scripts;

/// <summary>The libraries <c>math</c> and <c>bit</c>.</summary>
internal static class NumberFunctions
{
    public static readonly Library Mathematics = new()
    {
        { "huge", double.PositiveInfinity },
        { "pi", Math.PI },
        { "abs", static call => Math.Abs(call.Number(0)) },
        { "acos", static call => Math.Acos(call.Number(0)) },
        { "asin", static call => Math.Asin(call.Number(0)) },
        { "atan", static call => Math.Atan(call.Number(0)) },
        { "cos", static call => Math.Cos(call.Number(0)) },
        { "cosh", static call => Math.Cosh(call.Number(0)) },
        { "exp", static call => Math.Exp(call.Number(0)) },
        { "floor", static call => Math.Floor(call.Number(0)) },
        { "log", static call => Math.Log(call.Number(0)) },
        { "log10", static call => Math.Log10(call.Number(0)) },
        { "sin", static call => Math.Sin(call.Number(0)) },
        { "sinh", static call => Math.Sinh(call.Number(0)) },
        { "sqrt", static call => Math.Sqrt(call.Number(0)) },
        { "tan", static call => Math.Tan(call.Number(0)) },
        { "tanh", static call => Math.Tanh(call.Number(0)) },
        { "ceil", static call => Math.Ceiling(call.Number(0)) },
        { "deg", static call => call.Number(0) / (Math.PI / 180) },
        { "rad", static call => call.Number(0) * (Math.PI / 180) },
        { "atan2", static call => Math.Atan2(call.Number(0), call.Number(1)) },
        { "pow", static call => Math.Pow(call.Number(0), call.Number(1)) },
        { "fmod", static call => call.Number(0) % call.Number(1) },
        { "mod", static call => call.Number(0) % call.Number(1) },
        {
            "modf",
            static call => [Math.Truncate(call.Number(0)), double.IsInfinity(call.Number(0)) ? 0 / call.Number(0) : call.Number(0) % 1]
        },
        { "ldexp", static call => Math.ScaleB(call.Number(0), call.Integer(1)) },
        { "frexp", static call => SplitExponent(call.Number(0)) },
        { "max", static call => Fold(call, static (best, next) => next > best ? next : best) },
        { "min", static call => Fold(call, static (best, next) => next < best ? next : best) },
        { "random", Draw },
        { "randomseed", Seed },
    };

    public static readonly Library Bits = new()
    {
        { "tobit", static call => ToBits(call.Number(0)) },
        { "bnot", static call => ~ToBits(call.Number(0)) },
        { "band", static call => ToBits(Fold(call, static (left, right) => ToBits(left) & ToBits(right))) },
        { "bor", static call => ToBits(Fold(call, static (left, right) => ToBits(left) | ToBits(right))) },
        { "bxor", static call => ToBits(Fold(call, static (left, right) => ToBits(left) ^ ToBits(right))) },
        { "lshift", static call => ToBits(call.Number(0)) << ToBits(call.Number(1)) },
        { "rshift", static call => ToBits(call.Number(0)) >>> ToBits(call.Number(1)) },
        { "arshift", static call => ToBits(call.Number(0)) >> ToBits(call.Number(1)) },
        { "rol", static call => int.RotateLeft(ToBits(call.Number(0)), ToBits(call.Number(1))) },
        { "ror", static call => int.RotateRight(ToBits(call.Number(0)), ToBits(call.Number(1))) },
        { "bswap", static call => BinaryPrimitives.ReverseEndianness(ToBits(call.Number(0))) },
        { "tohex", static call => ToHex(ToBits(call.Number(0)), Math.Clamp(call.Count > 1 ? ToBits(call.Number(1)) : 8, -8, 8)) },
    };

    private static LuaValue[] SplitExponent(double number)
    {
        var exponent = number == 0 || !double.IsFinite(number) ? 0 : Math.ILogB(number) + 1;
        return [Math.ScaleB(number, -exponent), exponent];
    }

    private static double Fold(LibraryCall call, Func<double, double, double> combine)
    {
        var result = call.Number(0);
        for (var i = 1; i < call.Count; i++)
        {
            Sandbox.Current.Budget.Step();
            result = combine(result, call.Number(i));
        }

        return result;
    }

    /// <summary>The generator is POSIX's <c>lrand48</c>, as in Redis.</summary>
    private static LuaValue Draw(LibraryCall call)
    {
        var state = Sandbox.Current.RandomState = ((Sandbox.Current.RandomState * 0x5DEECE66D) + 0xB) & 0xFFFF_FFFF_FFFF;
        var fraction = (double)((state >> 17) % int.MaxValue) / int.MaxValue;
        if (call.Count is 0 or > 2)
        {
            return call.Count == 0 ? fraction : throw Sandbox.Error("wrong number of arguments");
        }

        var (low, high) = call.Count == 1 ? (1, call.Integer(0)) : (call.Integer(0), call.Integer(1));
        return low <= high ? Math.Floor(fraction * (1.0 + high - low)) + low : throw call.Bad(call.Count - 1, "interval is empty");
    }

    private static LuaValue[] Seed(LibraryCall call)
    {
        Sandbox.Current.RandomState = ((long)call.Number(0) << 16) | 0x330E;
        return [];
    }

    /// <summary>The addition rounds the number, and leaves it in the lowest bits of the sum.</summary>
    private static int ToBits(double number) => (int)BitConverter.DoubleToInt64Bits(number + (3L << 51));

    private static string ToHex(int bits, int digits) => digits < 0 ? $"{bits:X8}"[^-digits..] : $"{bits:x8}"[^digits..];
}
