using System.Globalization;
using System.Text;

namespace DistCache.Redis.Scripts;

/// <summary>
/// Lua strings are bytes. The interpreter uses .NET strings, so each byte is one character (Latin-1). The methods that can make long
/// strings check the script's memory first.
/// </summary>
internal static class LuaText
{
    private const string WhiteSpace = " \t\r\n\v\f";

    public static string Of(ReadOnlySpan<byte> bytes)
    {
        Reserve(bytes.Length);
        return Encoding.Latin1.GetString(bytes);
    }

    /// <summary>The text of a string or a number; null for any other value.</summary>
    public static string? Of(LuaValue value, int digits = 14) =>
        value.Type switch
        {
            LuaValueType.String => value.Read<string>(),
            LuaValueType.Number => Format(value.Number, 'g', digits),
            _ => null,
        };

    public static ReadOnlyMemory<byte> ToBytes(ReadOnlySpan<char> text)
    {
        Sandbox.Current.Budget.Check(text.Length);
        var bytes = Sandbox.Hold(new byte[text.Length]);
        Encoding.Latin1.GetBytes(text, bytes);
        return bytes;
    }

    /// <summary>What Redis sees of a string that it hands to a function of C.</summary>
    public static string BeforeZero(string text) => text.IndexOf('\0') is >= 0 and var end ? Copy(text.AsSpan(0, end)) : text;

    public static StringBuilder NewBuilder() => Sandbox.Hold(new StringBuilder());

    public static void Reserve(long length) => Sandbox.Current.Budget.Check(length * sizeof(char));

    public static string Copy(ReadOnlySpan<char> text)
    {
        Reserve(text.Length);
        return text.ToString();
    }

    /// <summary>Appends if there is memory for the addition and for the finished string.</summary>
    public static StringBuilder Add(this StringBuilder output, ReadOnlySpan<char> text)
    {
        Reserve(output.Length + (2L * text.Length));
        return output.Append(text);
    }

    /// <summary>Formats a number like <c>%e</c>, <c>%f</c> or <c>%g</c> in C.</summary>
    public static string Format(double number, char style, int precision)
    {
        if (!double.IsFinite(number))
        {
            return (double.IsNegative(number) ? "-" : "") + (double.IsNaN(number) ? "nan" : "inf");
        }

        var text = number.ToString($"{style}{(style == 'g' ? Math.Max(1, precision) : precision)}", CultureInfo.InvariantCulture);

        // .NET pads the exponent to three digits, and C to two.
        return style == 'e' && text[^3] == '0' ? text.Remove(text.Length - 3, 1) : text;
    }

    /// <summary>The value of a number or a numeric string; null for any other value.</summary>
    public static double? ToNumber(LuaValue value)
    {
        if (!value.TryRead<string>(out var text))
        {
            return value.Type == LuaValueType.Number ? value.Number : null;
        }

        var digits = WithoutSign(text, out var isNegative);
        var magnitude = digits switch
        {
            ['0', 'x' or 'X', .. var rest] => ReadHexadecimal(rest),
            ['.' or (>= '0' and <= '9'), ..]
                when double.TryParse(digits, NumberStyles.Float, CultureInfo.InvariantCulture, out var number) => number,
            _ when Ascii.EqualsIgnoreCase(digits, "inf") || Ascii.EqualsIgnoreCase(digits, "infinity") => double.PositiveInfinity,
            _ when Ascii.EqualsIgnoreCase(digits, "nan") => double.CopySign(double.NaN, 1),
            _ => null,
        };
        return isNegative ? -magnitude : magnitude;
    }

    /// <summary>Reads an integer like C's <c>strtoul</c>: a negative one wraps around, and a large one is cut to 64 bits.</summary>
    public static double? ToNumber(string text, int radix)
    {
        var digits = WithoutSign(text, out var isNegative);
        UInt128 number = 0;
        foreach (var letter in radix == 16 && digits is ['0', 'x' or 'X', _, ..] ? digits[2..] : digits)
        {
            if (DigitOf(letter) >= radix)
            {
                return null;
            }

            number = number > ulong.MaxValue ? number : (number * (uint)radix) + DigitOf(letter);
        }

        return digits.IsEmpty ? null
            : number > ulong.MaxValue ? ulong.MaxValue
            : (ulong)(isNegative ? -number : number);
    }

    private static ReadOnlySpan<char> WithoutSign(ReadOnlySpan<char> text, out bool isNegative)
    {
        var signed = (text.IndexOf('\0') is >= 0 and var end ? text[..end] : text).Trim(WhiteSpace);
        isNegative = signed is ['-', ..];
        return signed is ['-' or '+', ..] ? signed[1..] : signed;
    }

    /// <summary>Digits with an optional fraction and an optional binary exponent, such as <c>1.8p3</c>.</summary>
    private static double? ReadHexadecimal(ReadOnlySpan<char> text)
    {
        var (mark, power) = (text.IndexOfAny('p', 'P'), 0);
        if (mark >= 0 && !int.TryParse(text[(mark + 1)..], NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out power))
        {
            return null;
        }

        var digits = mark >= 0 ? text[..mark] : text;
        var point = digits.IndexOf('.');
        var (bits, exponent) = (0L, power - (point < 0 ? 0 : 4L * (digits.Length - point - 1)));
        for (var i = 0; i < digits.Length; i++)
        {
            if (DigitOf(digits[i]) is < 16 and var digit)
            {
                // Digits beyond the precision only decide the rounding.
                (bits, exponent) = bits < 1L << 58 ? ((bits << 4) | digit, exponent) : (bits | Math.Min(digit, 1), exponent + 4);
            }
            else if (i != point)
            {
                return null;
            }
        }

        return digits is "" or "." ? null : Math.ScaleB(bits, int.CreateSaturating(exponent));
    }

    private static uint DigitOf(char letter) =>
        char.IsAsciiDigit(letter) ? (uint)(letter - '0')
        : char.IsAsciiLetter(letter) ? (uint)(char.ToLowerInvariant(letter) - 'a' + 10)
        : uint.MaxValue;
}
