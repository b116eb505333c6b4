namespace DistCache.Redis.Protocol;

/// <summary>Ends a command with an error reply. The message is the reply, in the wording of Redis if Redis has such an error.</summary>
internal class RedisException(string message) : Exception(message)
{
    /// <summary>The message without its leading error code, such as <c>ERR</c>.</summary>
    public string Reason => Message[(Message.IndexOf(' ', StringComparison.Ordinal) + 1)..];

    public static RedisException Syntax => new("ERR syntax error");

    public static RedisException NoInteger => new("ERR value is not an integer or out of range");

    public static RedisException NoFloat => new("ERR value is not a valid float");

    public static RedisException Overflow => new("ERR increment or decrement would overflow");

    /// <summary>The error for a command on several keys, or with several steps, that may have been partly applied.</summary>
    public static RedisException Partly(Exception failure) =>
        new($"ERR some of the keys may have been changed, because a part of the command failed: {failure.Message}");

    public static RedisException WrongCount(string command) => new($"ERR wrong number of arguments for '{command}' command");
}

/// <summary>The key holds another type than the command expects.</summary>
internal sealed class WrongTypeException(string held) : RedisException("WRONGTYPE Operation against a key holding the wrong kind of value")
{
    public string Held { get; } = held;
}

/// <summary>The client has violated the protocol. The client gets this error, and its connection is closed.</summary>
internal sealed class RespException(string message) : Exception($"ERR Protocol error: {message}");
