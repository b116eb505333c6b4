using System.Buffers;
using System.Collections.Concurrent;
using System.Text;
using System.Text.Json;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Serialization;

/// <summary>
/// Chooses the serializer for each type. The first choice is a serializer that the application has registered for the type. Next come the
/// application's factories, the last registered first. Otherwise strings are UTF-8, byte arrays stay as they are, and all other types are
/// JSON.
/// </summary>
/// <param name="find">Finds a service of the application by its type.</param>
/// <param name="findJsonOptions">Finds the application's <see cref="JsonSerializerOptions"/> for a type of serializer.</param>
/// <param name="factories">The application's factories, in the order of their registration.</param>
internal sealed class SerializerTable(
    Func<Type, object?> find,
    Func<Type, JsonSerializerOptions?> findJsonOptions,
    IEnumerable<IHybridCacheSerializerFactory> factories
)
{
    /// <summary>
    /// The factories, without the JSON factory that <c>AddHybridCache</c> registers. That factory accepts every type, and loses the values
    /// of properties with private setters.
    /// </summary>
    private readonly IHybridCacheSerializerFactory[] _factories =
    [
        .. factories.Where(static factory => factory.GetType().Assembly != typeof(HybridCacheOptions).Assembly).Reverse(),
    ];

    private readonly ConcurrentDictionary<Type, object> _known = new();
    private readonly Lazy<JsonFormat> _json = new(() => new JsonFormat(findJsonOptions(typeof(IHybridCacheSerializer<>))));

    /// <summary>The serializers of an application that has registered none.</summary>
    public static SerializerTable Default { get; } = new(static _ => null, static _ => null, []);

    public IHybridCacheSerializer<T> Get<T>() =>
        (IHybridCacheSerializer<T>)(_known.TryGetValue(typeof(T), out var known) ? known : _known.GetOrAdd(typeof(T), Create<T>()));

    private IHybridCacheSerializer<T> Create<T>()
    {
        if (find(typeof(IHybridCacheSerializer<T>)) is IHybridCacheSerializer<T> registered)
        {
            return registered;
        }

        foreach (var factory in _factories)
        {
            if (factory.TryCreateSerializer<T>(out var made))
            {
                return made;
            }
        }

        return typeof(T) == typeof(string) ? (IHybridCacheSerializer<T>)(object)new TextSerializer()
            : typeof(T) == typeof(byte[]) ? (IHybridCacheSerializer<T>)(object)new BytesSerializer()
            : (findJsonOptions(typeof(IHybridCacheSerializer<T>)) is { } own ? new JsonFormat(own) : _json.Value).CreateSerializer<T>();
    }

    private sealed class TextSerializer : IHybridCacheSerializer<string>
    {
        public string Deserialize(ReadOnlySequence<byte> source) => Encoding.UTF8.GetString(source);

        public void Serialize(string value, IBufferWriter<byte> target) => Encoding.UTF8.GetBytes(value, target);
    }

    private sealed class BytesSerializer : IHybridCacheSerializer<byte[]>
    {
        public byte[] Deserialize(ReadOnlySequence<byte> source) => source.ToArray();

        public void Serialize(byte[] value, IBufferWriter<byte> target) => target.Write(value);
    }
}
