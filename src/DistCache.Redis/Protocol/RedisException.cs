namespace DistCache.Redis.Protocol;

/// <summary>A command that ends with an error reply. Its message is the reply, in the words of Redis where that has such an error.</summary>
internal class RedisException(string message) : Exception(message)
{
    /// <summary>The message without the word for programs in front.</summary>
    public string Reason => Message[(Message.IndexOf(' ', StringComparison.Ordinal) + 1)..];

    public static RedisException Syntax => new("ERR syntax error");

    public static RedisException NoInteger => new("ERR value is not an integer or out of range");

    public static RedisException NoFloat => new("ERR value is not a valid float");

    public static RedisException Overflow => new("ERR increment or decrement would overflow");

    /// <summary>The failure of a command on several keys, or in several steps.</summary>
    public static RedisException Partly(Exception failure) =>
        new($"ERR some of the keys may have been changed, because a part of the command failed: {failure.Message}");

    public static RedisException WrongCount(string command) => new($"ERR wrong number of arguments for '{command}' command");
}

/// <summary>The key holds another type than the command expects.</summary>
internal sealed class WrongTypeException(string held) : RedisException("WRONGTYPE Operation against a key holding the wrong kind of value")
{
    public string Held { get; } = held;
}

/// <summary>The client does not speak the protocol. It gets this error, and its connection ends.</summary>
internal sealed class RespException(string message) : Exception($"ERR Protocol error: {message}");
