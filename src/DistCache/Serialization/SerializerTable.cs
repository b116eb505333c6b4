using System.Buffers;
using System.Collections.Concurrent;
using System.Text;
using System.Text.Json;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Serialization;

/// <summary>
/// The serializer of each type: the one that the application has registered for it, or else the first that a factory makes,
/// beginning with the last factory that was registered, or else JSON. Strings are UTF-8, and byte arrays stay as they are.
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
    /// <summary>Without the JSON factory that <c>AddHybridCache</c> registers: it takes every type, and loses private setters.</summary>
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
