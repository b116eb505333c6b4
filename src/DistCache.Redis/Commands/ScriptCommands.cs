using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text;
using DistCache.Protocol;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>
/// DistCache runs no Lua. However, versions 6 to 8 of Microsoft's Redis cache write each entry with a script, so that script is recognized
/// and emulated: it sets the three fields of a <see cref="SharedSession"/> and their expiration.
/// </summary>
internal static class ScriptCommands
{
    private const string Problem = "ERR DistCache runs no Lua scripts, except for that of Microsoft's Redis cache";

    /// <summary>Fragments that every version of Microsoft's script contains, ignoring white space.</summary>
    private static readonly string[] Marks =
    [
        "KEYS[1],'absexp',ARGV[1],'sldexp',ARGV[2],'data',ARGV[4])",
        "redis.call('EXPIRE',KEYS[1],ARGV[3])",
    ];

    /// <summary>The SHA-1 hashes of the loaded scripts. Only variants of Microsoft's script are accepted, so there are few.</summary>
    private static readonly ConcurrentDictionary<string, bool> Loaded = new(StringComparer.OrdinalIgnoreCase);

    public static readonly Command[] All =
    [
        new("eval", -3, static call => IsKnown(call.Text(1)) ? RunAsync(call) : throw new RedisException(Problem), IsWrite: true),
        new(
            "evalsha",
            -3,
            static call =>
                Loaded.ContainsKey(call.Text(1))
                    ? RunAsync(call)
                    : throw new RedisException("NOSCRIPT No matching script. Please use EVAL."),
            IsWrite: true
        ),
        new("script", -2, LoadAsync),
    ];

    private static bool IsKnown(string script)
    {
        var text = string.Concat(script.Where(static letter => !char.IsWhiteSpace(letter)));
        return Marks.All(mark => text.Contains(mark, StringComparison.Ordinal));
    }

    private static ValueTask<Reply> LoadAsync(CommandCall call)
    {
        if (call.Is(1, "LOAD") && call.Count == 3)
        {
            if (!IsKnown(call.Text(2)))
            {
                throw new RedisException(Problem);
            }

            var hash = Convert.ToHexStringLower(SHA1.HashData(call[2].Span));
            Loaded[hash] = true;
            return new(Reply.Of(hash));
        }

        return call.Is(1, "EXISTS")
                ? new(
                    Reply.Array([
                        .. call.From(2).ToArray().Select(static hash => Reply.Of(Loaded.ContainsKey(Encoding.UTF8.GetString(hash.Span)))),
                    ])
                )
            : call.Is(1, "FLUSH") ? new(Reply.Ok)
            : throw new RedisException(Problem);
    }

    /// <summary><c>EVAL script 1 key absexp sldexp expire data</c></summary>
    private static async ValueTask<Reply> RunAsync(CommandCall call)
    {
        const int Count = 8;
        if (call.Count != Count || call.Number(2) != 1)
        {
            throw new RedisException(Problem);
        }

        (ReadOnlyMemory<byte>, ReadOnlyMemory<byte>)[] fields =
        [
            ("absexp"u8.ToArray(), call[4]),
            ("sldexp"u8.ToArray(), call[5]),
            ("data"u8.ToArray(), call[7]),
        ];
        var session = SharedSession.TryRead(fields, call.Store.Now, call.Number(6)) ?? throw RedisException.NoInteger;
        await call
            .Store.TryWriteAsync(call[3], ChangeCondition.Always, default, new StringValue(session.Data), session.Remaining)
            .ConfigureAwait(false);
        return Reply.One;
    }
}
