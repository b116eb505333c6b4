namespace DistCache.Entries;

/// <summary>
/// A pattern of keys as in Redis: <c>*</c>, <c>?</c>, <c>[abc]</c>, <c>[^a]</c>, <c>[a-z]</c>, and a backslash before a literal character.
/// </summary>
internal sealed class GlobPattern(ReadOnlyMemory<byte> pattern)
{
    public bool Matches(ReadOnlySpan<byte> text) => Matches(pattern.Span, text);

    /// <summary>
    /// On a mismatch, only the last star backtracks, by one byte. So matching takes at most pattern length × text length steps.
    /// </summary>
    private static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text)
    {
        var (p, t, star, starText) = (0, 0, -1, 0);
        while (t < text.Length)
        {
            if (p < pattern.Length && pattern[p] == '*')
            {
                (star, starText) = (p++, t);
            }
            else if (p < pattern.Length && MatchesOne(pattern, ref p, text[t]))
            {
                t++;
            }
            else if (star >= 0)
            {
                (p, t) = (star + 1, ++starText);
            }
            else
            {
                return false;
            }
        }

        while (p < pattern.Length && pattern[p] == '*')
        {
            p++;
        }

        return p == pattern.Length;
    }

    private static bool MatchesOne(ReadOnlySpan<byte> pattern, ref int p, byte value)
    {
        switch (pattern[p])
        {
            case (byte)'?':
                p++;
                return true;
            case (byte)'[':
                return MatchesClass(pattern, ref p, value);
            case (byte)'\\' when p + 1 < pattern.Length:
                var isSame = pattern[p + 1] == value;
                p += 2;
                return isSame;
            default:
                return pattern[p++] == value;
        }
    }

    private static bool MatchesClass(ReadOnlySpan<byte> pattern, ref int p, byte value)
    {
        var i = p + 1;
        var isNegated = i < pattern.Length && pattern[i] == '^';
        i += isNegated ? 1 : 0;
        var isFound = false;
        for (; i < pattern.Length && pattern[i] != ']'; i++)
        {
            if (pattern[i] == '\\' && i + 1 < pattern.Length)
            {
                isFound |= pattern[++i] == value;
            }
            else if (i + 2 < pattern.Length && pattern[i + 1] == '-')
            {
                var (low, high) = (Math.Min(pattern[i], pattern[i + 2]), Math.Max(pattern[i], pattern[i + 2]));
                isFound |= value >= low && value <= high;
                i += 2;
            }
            else
            {
                isFound |= pattern[i] == value;
            }
        }

        p = Math.Min(i + 1, pattern.Length);
        return isFound != isNegated;
    }
}
