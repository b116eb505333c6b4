using System.Text;
using DistCache.Redis.Values;

namespace DistCache;

/// <summary>
/// An item of a list, a member of a set, or a field or value of a hash: any bytes. Strings (as UTF-8) and byte arrays convert implicitly to
/// an item. Two items are equal if their bytes are equal.
/// </summary>
public readonly struct RedisItem : IEquatable<RedisItem>
{
    private readonly ReadOnlyMemory<byte>? _bytes;

    /// <summary>Creates an item from bytes.</summary>
    /// <param name="bytes">The bytes. Do not change them afterwards.</param>
    public RedisItem(ReadOnlyMemory<byte> bytes) => _bytes = bytes;

    /// <summary>The bytes.</summary>
    public ReadOnlyMemory<byte> Bytes => _bytes ?? default;

    /// <summary>Converts a string to an item, as UTF-8.</summary>
    /// <param name="text">The string.</param>
    public static implicit operator RedisItem(string? text) => text is null ? default : new(Encoding.UTF8.GetBytes(text));

    /// <summary>Converts a byte array to an item.</summary>
    /// <param name="bytes">The bytes. Do not change them afterwards.</param>
    public static implicit operator RedisItem(byte[]? bytes) => bytes is null ? default : new(bytes);

    /// <summary>Converts bytes to an item.</summary>
    /// <param name="bytes">The bytes. Do not change them afterwards.</param>
    public static implicit operator RedisItem(ReadOnlyMemory<byte> bytes) => new(bytes);

    /// <summary>Whether two items have the same bytes.</summary>
    public static bool operator ==(RedisItem left, RedisItem right) => left.Equals(right);

    /// <summary>Whether two items have different bytes.</summary>
    public static bool operator !=(RedisItem left, RedisItem right) => !left.Equals(right);

    /// <summary>The bytes, read as UTF-8.</summary>
    public override string ToString() => Encoding.UTF8.GetString(Bytes.Span);

    /// <summary>Returns the bytes, or throws if the item was converted from null.</summary>
    internal ReadOnlyMemory<byte> OrThrow() =>
        _bytes
        ?? throw new ArgumentException("An item, member, field or value is null. Use an empty string, or remove it from the collection.");

    /// <inheritdoc/>
    public bool Equals(RedisItem other) => BytesComparer.Instance.Equals(Bytes, other.Bytes);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => obj is RedisItem other && Equals(other);

    /// <inheritdoc/>
    public override int GetHashCode() => BytesComparer.Instance.GetHashCode(Bytes);
}
