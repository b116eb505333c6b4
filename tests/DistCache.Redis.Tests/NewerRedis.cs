namespace DistCache.Redis.Tests;

/// <summary>
/// The port answers as Redis 7.0 does. This class knows where later versions of Redis answer differently, and derives the answer of 7.0
/// from theirs. The answer of the port is never adapted, so each comparison is as strict with a later Redis as with 7.0.
/// </summary>
internal static class NewerRedis
{
    /// <summary>
    /// Redis 7.0 looks at the range only if the key is a string, and ignores the unit of a reversed range from the end. Later versions
    /// refuse a bad range first.
    /// </summary>
    private const string KeyBeforeRange = """
        local reply = redis.pcall(unpack(ARGV))
        local problem = type(reply) == 'table' and reply.err
        local isBadRange = problem == 'ERR syntax error' or problem == 'ERR value is not an integer or out of range'
        if isBadRange and redis.call('TYPE', KEYS[1]).ok ~= 'string' then
            return redis.pcall(unpack(ARGV, 1, ARGV[1] == 'BITPOS' and 3 or 2))
        end
        local first, last = tonumber(ARGV[3] or ''), tonumber(ARGV[4] or '')
        if problem == 'ERR syntax error' and ARGV[1] == 'BITCOUNT' and #ARGV == 5 and last < first and first < 0 then
            return 0
        end
        return reply
        """;

    /// <summary>A part of a script, and a part of its reply in a later version and in 7.0.</summary>
    private static readonly (string Script, string Newer, string Of70)[] ScriptReplies =
    [
        // Numbers become arguments with the fewest digits, and whole numbers get no exponent.
        ("'rpush', 'a', 0.1, 5, 1e17,", "*[\"0.1\", \"5\", \"100000000000000000\",", "*[\"0.10000000000000001\", \"5\", \"1e+17\","),
        ("'rpush', 'a', 0.1, 5, 1e17,", "*[\"0.1\", \"5\", \"1e+17\",", "*[\"0.10000000000000001\", \"5\", \"1e+17\","),
        // A blocking pop is allowed, and does not wait.
        ("redis.pcall('blpop', 'b', 0)", "*[*[\"b\", \"x\"], :0,", "*[-ERR This Redis command is not allowed from script, :1,"),
        // The library "os" exists.
        (
            "return {os}",
            "*[*[]]",
            "-ERR user_script:1: Script attempted to access nonexistent global variable 'os' "
                + "script: 0edb5e8bb240907ef45511e15738e712eefd872e, on @user_script:1."
        ),
    ];

    /// <summary>The command that this server answers as Redis 7.0 answers the given command, also in a transaction.</summary>
    public static string[] CommandAsIn70(this RedisServer server, string[] command) =>
        command switch
        {
            _ when !server.IsNewerThan70 => command,
            ["BITCOUNT" or "BITPOS", var key, ..] => ["EVAL", KeyBeforeRange, "1", key, .. command],

            // Later versions take this index for -1, and replace the last item.
            ["LSET", var key, "9223372036854775807", var value] => ["LSET", key, $"{int.MaxValue}", value],
            _ => command,
        };

    /// <summary>The reply of Redis 7.0 to a script, given the reply of this server.</summary>
    public static string ReplyAsIn70(this RedisServer server, string script, string reply) =>
        ScriptReplies
            .Where(change => server.IsNewerThan70 && script.Contains(change.Script, StringComparison.Ordinal))
            .Aggregate(reply, static (text, change) => text.Replace(change.Newer, change.Of70, StringComparison.Ordinal));
}
