using System.Buffers;
using DistCache.Serialization;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Caches;

/// <summary>Serializes and deserializes the objects of the typed methods of <see cref="IDistCache"/>.</summary>
/// <param name="serializers">Gives the application's serializers. It is called late, because a serializer may depend on the cache.</param>
/// <param name="losses">Reports types that lose data; null if there is no log.</param>
/// <param name="stamps">False if the application wants plain JSON.</param>
internal sealed class TypedValues(Func<SerializerTable> serializers, ILossPolicy? losses, bool stamps = false)
{
    private SerializerTable? _serializers;

    /// <summary>The default serializers, for a cache that does not come from a service provider.</summary>
    public static TypedValues Default { get; } = new(static () => SerializerTable.Default, losses: null);

    public T Read<T>(ReadOnlyMemory<byte> value)
    {
        var serializer = SerializerOf<T>();
        var read = serializer.Deserialize(new ReadOnlySequence<byte>(value));
        if (TypeShape.Of(serializer) is { } shape)
        {
            losses?.AdmitsShape(typeof(T), shape.Judge(StampedJson.Read(value)));
        }

        return read;
    }

    /// <exception cref="ArgumentNullException">The value is null, and would be read as something else.</exception>
    public ReadOnlyMemory<byte> Write<T>(T value)
    {
        var serializer = SerializerOf<T>();
        if (value is null && !KeepsNull(serializer))
        {
            throw new ArgumentNullException(
                nameof(value),
                $"The serializer of {typeof(T)} cannot store null. "
                    + $"Remove the entry instead, or store an object that has the value as a member."
            );
        }

        var payload = Serialize(value, serializer);
        losses?.Admits(value, payload, serializer);

        // Applications also read these values as bytes, so a value is stamped only if its members do not show its shape.
        // A single enum stays a plain number or text.
        return stamps && payload.Span is [(byte)'{' or (byte)'[', ..] && TypeShape.Of(serializer) is { IsAmbiguous: true } shape
            ? new StampedJson(payload, shape.Hash, Rest: default).ToBytes()
            : payload;
    }

    private IHybridCacheSerializer<T> SerializerOf<T>() => (_serializers ??= serializers()).Get<T>();

    /// <summary>
    /// Whether null survives the serializer. JSON can store null. Text, plain bytes and many binary formats write nothing for null, and
    /// read that back as an empty value.
    /// </summary>
    private static bool KeepsNull<T>(IHybridCacheSerializer<T> serializer)
    {
        try
        {
            return serializer.Deserialize(new ReadOnlySequence<byte>(Serialize(default!, serializer))) is null;
        }
        catch (Exception exception) when (exception is ArgumentException or NullReferenceException)
        {
            return false;
        }
    }

    private static ReadOnlyMemory<byte> Serialize<T>(T value, IHybridCacheSerializer<T> serializer)
    {
        var writer = new ArrayBufferWriter<byte>();
        serializer.Serialize(value, writer);
        return writer.WrittenMemory;
    }
}
