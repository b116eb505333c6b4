using System.Buffers;
using System.Collections;
using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Serialization;

/// <summary>
/// Finds the values that members have if nobody sets them. Metadata do not show initializers, so this class creates objects and inspects
/// them. It creates two, because an initializer such as <c>Guid.NewGuid()</c> generates a value instead of declaring one.
/// </summary>
/// <param name="writing">The options for serialization.</param>
/// <param name="reading">The options for deserialization.</param>
internal sealed class DefaultValues(JsonSerializerOptions writing, JsonSerializerOptions reading)
{
    /// <summary>Whether the class says what a missing member means: the member is annotated as nullable, or declares a default.</summary>
    /// <param name="property">The member.</param>
    /// <param name="json">An object that lacks the member.</param>
    /// <param name="type">The type of that object.</param>
    public bool IsOptional(JsonPropertyInfo property, JsonElement json, Type type) =>
        Holds(() =>
        {
            var metadata = reading.GetTypeInfo(type);
            var (first, second) = (Read(), Read());
            return !IsZero(first)
                ? !IsGenerated(property, first, second)
                : property.AssociatedParameter is { HasDefaultValue: true }
                    || IsAnnotatedNullable(property)
                    || (
                        (property.AttributeProvider as MemberInfo)?.GetCustomAttribute<DefaultValueAttribute>() is { } declared
                        && Equals(declared.Value, first)
                    );

            object? Read() => property.Get!(metadata.CreateObject?.Invoke() ?? json.Deserialize(metadata)!);
        });

    /// <summary>Whether a value is null, an empty collection, or an object whose members all have their initial values.</summary>
    public bool IsEmpty(object? value) => Holds(() => IsEmpty(value, new HashSet<object>(ReferenceEqualityComparer.Instance)));

    /// <summary>
    /// The same for any serializer. Only the serializer knows which members count, so an object is empty if it is written like a new one.
    /// </summary>
    public static bool IsEmpty<T>(T value, IHybridCacheSerializer<T> serializer)
    {
        return TypeShape.Of(serializer)?.Defaults.IsEmpty(value)
            ?? Holds(() =>
                IsZero(value) || (value is IEnumerable collection ? !collection.Cast<object?>().Any() : IsLikeNew(value.GetType()))
            );

        // If new objects differ, for example by a generated ID, only their members can be compared.
        bool IsLikeNew(Type type) =>
            JsonFormat.StandardDefaults is { } defaults
            && (defaults.TryCreateEmpty(type), defaults.TryCreateEmpty(type)) is (T first, T second)
            && (Write(first).SequenceEqual(Write(second)) ? Write(first).SequenceEqual(Write(value)) : defaults.IsEmpty(value));

        ReadOnlySpan<byte> Write(T one)
        {
            var writer = new ArrayBufferWriter<byte>();
            serializer.Serialize(one, writer);
            return writer.WrittenSpan;
        }
    }

    public bool SerializeAlike<T>(T first, T second) => Holds(() => AreEqual(typeof(T), first, second));

    private bool IsEmpty(object? value, HashSet<object> seen)
    {
        RuntimeHelpers.EnsureSufficientExecutionStack();
        if (IsZero(value) || !seen.Add(value))
        {
            return true;
        }

        if (value is IEnumerable collection)
        {
            return !collection.Cast<object?>().Any();
        }

        if (writing.GetTypeInfo(value.GetType()) is not { Kind: JsonTypeInfoKind.Object } type)
        {
            return false;
        }

        var (first, second) = (TryCreateEmpty(type.Type), TryCreateEmpty(type.Type));
        return type.Properties.Where(property => property.Get is not null && !ShapeBuilder.IsComputed(type, property)).All(IsUnset);

        bool IsUnset(JsonPropertyInfo property)
        {
            var (actual, initial) = (property.Get!(value), first is null ? null : property.Get(first));
            return IsZero(initial)
                ? IsEmpty(actual, seen)
                : AreEqual(property.PropertyType, initial, actual) || IsGenerated(property, initial, property.Get(second!));
        }
    }

    /// <summary>
    /// Null if the class cannot be created without data. With source generation, deserializing would reset init-only members.
    /// </summary>
    private object? TryCreateEmpty(Type type)
    {
        try
        {
            var metadata = reading.GetTypeInfo(type);
            return metadata.ConstructorAttributeProvider is ConstructorInfo constructor && constructor.GetParameters().Length == 0
                ? constructor.Invoke(null)
                : JsonSerializer.Deserialize("{}"u8, metadata);
        }
        catch (Exception)
        {
            return null;
        }
    }

    /// <summary>Two readings of the clock can be equal, so every time other than the two extremes counts as generated.</summary>
    private bool IsGenerated(JsonPropertyInfo property, object? first, object? second) =>
        first is DateTime { Year: > 1 and < 9999 } or DateTimeOffset { Year: > 1 and < 9999 } or DateOnly { Year: > 1 and < 9999 }
        || !AreEqual(property.PropertyType, first, second);

    private bool AreEqual(Type declared, object? first, object? second)
    {
        var type = writing.GetTypeInfo(declared);
        return JsonSerializer.Serialize(first, type) == JsonSerializer.Serialize(second, type);
    }

    [UnconditionalSuppressMessage("Trimming", "IL2072", Justification = "A boxed value of the type exists, and no constructor runs.")]
    public static bool IsZero([NotNullWhen(false)] object? value) =>
        value is null || (value is ValueType && value.Equals(RuntimeHelpers.GetUninitializedObject(value.GetType())));

    /// <summary><see cref="JsonPropertyInfo.IsGetNullable"/> is also true in code without nullable annotations.</summary>
    private static bool IsAnnotatedNullable(JsonPropertyInfo property) =>
        Nullable.GetUnderlyingType(property.PropertyType) is not null
        || property.AttributeProvider switch
        {
            PropertyInfo member => new NullabilityInfoContext().Create(member).ReadState == NullabilityState.Nullable,
            FieldInfo member => new NullabilityInfoContext().Create(member).ReadState == NullabilityState.Nullable,
            _ => false,
        };

    /// <summary>The application's constructors and getters may reject an object without data. The defaults are then unknown.</summary>
    private static bool Holds(Func<bool> condition)
    {
        try
        {
            return condition();
        }
        catch (Exception)
        {
            return false;
        }
    }
}
