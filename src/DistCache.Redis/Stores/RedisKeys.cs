using DistCache.Entries;
using DistCache.Redis.Protocol;

namespace DistCache.Redis;

/// <summary>Which keys a Redis client may use.</summary>
internal static class RedisKeys
{
    /// <exception cref="RedisException">The key is too long, or belongs to the library.</exception>
    public static void Check(ReadOnlySpan<byte> key)
    {
        if (key.Length > EntryKey.MaximumBytes)
        {
            throw new RedisException($"ERR the key has {key.Length} bytes; at most {EntryKey.MaximumBytes} are allowed");
        }

        if (!KeySpaces.Has(key, KeyTraits.Unlisted))
        {
            return;
        }

        if (KeySpaces.Lock.Contains(key))
        {
            throw new RedisException("ERR a key cannot begin with the byte FF, which locks have");
        }

        if (KeySpaces.RateLimit.Contains(key))
        {
            throw new RedisException("ERR a key cannot begin with the bytes FC 72 61 74 65 FC, which rate limits have");
        }

        throw new RedisException($"ERR a key cannot begin with the reserved bytes {Convert.ToHexString(KeySpaces.Of(key).Prefix)}");
    }
}
