using System.Security.Cryptography;
using System.Text;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Scripts;

/// <summary>A compiled script. Its code is immutable, so all runs share it.</summary>
/// <param name="Hash">The SHA-1 hash of the source, in lower case.</param>
/// <param name="Code">The byte code.</param>
/// <param name="SizeBytes">An upper estimate of the memory that the byte code takes.</param>
/// <param name="IsReadOnly">The first line has the flag <c>no-writes</c>.</param>
/// <param name="SetsSession">Versions 6 to 8 of Microsoft's Redis cache write their entries with this script.</param>
internal sealed record Script(string Hash, FunctionCode Code, long SizeBytes, bool IsReadOnly, bool SetsSession)
{
    /// <summary>The compiler cannot be interrupted, and takes quadratic time for some sources.</summary>
    public const int MaximumSourceBytes = 128 << 10;

    /// <summary>Microsoft's script without its white space.</summary>
    private const string SessionScript =
        "redis.call('HSET',KEYS[1],'absexp',ARGV[1],'sldexp',ARGV[2],'data',ARGV[4])"
        + "ifARGV[3]~='-1'thenredis.call('EXPIRE',KEYS[1],ARGV[3])endreturn1";

    private static readonly string[] KnownFlags = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

    public KeyForecast Forecast { get; } = new();

    public static string HashOf(ReadOnlySpan<byte> source) => Convert.ToHexStringLower(SHA1.HashData(source));

    public static bool IsSessionScript(ReadOnlySpan<byte> source) =>
        source.Length <= MaximumSourceBytes
        && string.Concat(Encoding.Latin1.GetString(source).Where(static letter => !char.IsWhiteSpace(letter)))
            .Replace("HMSET", "HSET", StringComparison.Ordinal) == SessionScript;

    public static Script Compile(ReadOnlySpan<byte> source)
    {
        var text = Encoding.Latin1.GetString(source);
        var header = text.StartsWith("#!", StringComparison.Ordinal) ? text.Split('\n', 2)[0] : "";
        var isReadOnly = header.Length > 0 && ReadFlags(header).Contains("no-writes");
        var setsSession = IsSessionScript(source);
        try
        {
            var hash = HashOf(source);
            var (code, sizeBytes) = FunctionCode.Compile(text[header.Length..], hash);
            return new Script(hash, code, sizeBytes, isReadOnly, setsSession);
        }
        catch (Exception exception)
        {
            throw new RedisException($"ERR Error compiling script (new function): {exception.Message}");
        }
    }

    /// <summary><c>#!lua flags=a,b</c></summary>
    private static string[] ReadFlags(string header)
    {
        var flags = header.Split([' ', '\r', '=', ','], StringSplitOptions.RemoveEmptyEntries) switch
        {
            ["#!lua"] => [],
            ["#!lua", "flags", .. var given] => given,
            _ => throw new RedisException($"ERR Unexpected engine or option in script shebang: {header}"),
        };
        return flags.Except(KnownFlags).FirstOrDefault() is { } unknown
            ? throw new RedisException($"ERR Unexpected flag in script shebang: {unknown}")
            : flags;
    }
}
