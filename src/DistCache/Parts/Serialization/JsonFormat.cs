using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Serialization;

/// <summary>
/// JSON serialization with one set of options. The output is plain System.Text.Json output, so nodes of all releases can read it.
/// Deserialization fills more members than System.Text.Json does: see <see cref="EntityContract"/>.
/// </summary>
internal sealed class JsonFormat
{
    private readonly JsonSerializerOptions _plain;

    /// <summary>The options for reading, with the entity contract; null if reflection is off.</summary>
    private readonly JsonSerializerOptions? _forEntities;

    /// <summary>The options for the last attempt to read, in which a setter that throws runs again.</summary>
    private readonly JsonSerializerOptions? _forLastAttempt;

    /// <param name="own">The application's options, which stay unchanged; null for the default options.</param>
    /// <exception cref="InvalidOperationException">Reflection is off, and the options have no metadata.</exception>
    [UnconditionalSuppressMessage(
        "Trimming",
        "IL2026",
        Justification = "Only where reflection is on, which it is not in a trimmed application."
    )]
    [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "The same.")]
    public JsonFormat(JsonSerializerOptions? own)
    {
        // The default includes fields, because a tuple has nothing else.
        _plain = own is null ? new JsonSerializerOptions { IncludeFields = true } : new JsonSerializerOptions(own);
        if (JsonSerializer.IsReflectionEnabledByDefault)
        {
            _plain.TypeInfoResolver ??= new DefaultJsonTypeInfoResolver();
            _forEntities = With(new EntityContract(_plain, defersFailures: false).Extend);
            _forLastAttempt = With(new EntityContract(_plain, defersFailures: true).Extend);
        }
        else if (_plain.TypeInfoResolver is null)
        {
            throw new InvalidOperationException(
                "Reflection is off, so JSON needs metadata: register a JsonSerializerOptions with a TypeInfoResolver as a keyed service, "
                    + "whose key is typeof(IHybridCacheSerializer<>)."
            );
        }

        _plain.MakeReadOnly();
    }

    /// <summary>The initial values with the default options; null if reflection is off.</summary>
    public static DefaultValues? StandardDefaults =>
        field ??=
            JsonSerializer.IsReflectionEnabledByDefault && new JsonFormat(own: null) is var format
                ? new(format._plain, format._forEntities!)
                : null;

    public IHybridCacheSerializer<T> CreateSerializer<T>() => new Serializer<T>(_plain, _forEntities ?? _plain, _forLastAttempt);

    private JsonSerializerOptions With(Action<JsonTypeInfo> contract)
    {
        var options = new JsonSerializerOptions(_plain) { TypeInfoResolver = _plain.TypeInfoResolver!.WithAddedModifier(contract) };
        options.MakeReadOnly();
        return options;
    }

    private sealed class Serializer<T>(JsonSerializerOptions writing, JsonSerializerOptions reading, JsonSerializerOptions? lastAttempt)
        : IHybridCacheSerializer<T>,
            IShapedSerializer
    {
        private readonly Lazy<TypeShape?> _shape = new(() => ShapeBuilder.Build(typeof(T), writing, reading));

        public TypeShape? Shape => _shape.Value;

        /// <summary>Reads the first JSON value, and ignores what follows it in a <see cref="StampedJson"/>.</summary>
        [UnconditionalSuppressMessage("Trimming", "IL2026", Justification = "Counting the waiting values needs no reflection.")]
        [UnconditionalSuppressMessage("AOT", "IL3050", Justification = "The same.")]
        public T Deserialize(ReadOnlySequence<byte> source)
        {
            var waiting = UnfinishedObjects.WaitingCount;
            try
            {
                return Read(source, reading);
            }
            catch (Exception) when (lastAttempt is not null)
            {
                // The contract runs code that plain System.Text.Json never runs, such as a private setter that validates.
                if (TryReadPlain(source, out var value) || TryRead(source, lastAttempt, out value))
                {
                    return value;
                }

                throw;
            }
            finally
            {
                UnfinishedObjects.KeepWaiting(waiting);
            }
        }

        public void Serialize(T value, IBufferWriter<byte> target)
        {
            using var writer = new Utf8JsonWriter(target);
            JsonSerializer.Serialize(writer, value, (JsonTypeInfo<T>)writing.GetTypeInfo(typeof(T)));
        }

        private static T Read(ReadOnlySequence<byte> source, JsonSerializerOptions options)
        {
            var reader = new Utf8JsonReader(source, new JsonReaderOptions { MaxDepth = options.MaxDepth });
            return JsonSerializer.Deserialize(ref reader, (JsonTypeInfo<T>)options.GetTypeInfo(typeof(T)))!;
        }

        private static bool TryRead(ReadOnlySequence<byte> source, JsonSerializerOptions options, [MaybeNullWhen(false)] out T value)
        {
            try
            {
                value = Read(source, options);
                return true;
            }
            catch (Exception)
            {
                value = default;
                return false;
            }
        }

        /// <summary>Reads without the contract. False unless the object serializes to the same JSON, so that nothing was skipped.</summary>
        private bool TryReadPlain(ReadOnlySequence<byte> source, [MaybeNullWhen(false)] out T value)
        {
            try
            {
                var again = new ArrayBufferWriter<byte>();
                Serialize(value = Read(source, writing), again);
                return new SequenceReader<byte>(source).IsNext(again.WrittenSpan);
            }
            catch (Exception)
            {
                value = default;
                return false;
            }
        }
    }
}
