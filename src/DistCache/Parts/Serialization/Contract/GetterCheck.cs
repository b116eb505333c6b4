using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>Compares what a getter returns with the value that the JSON has for it.</summary>
/// <param name="property">The property.</param>
/// <param name="readAs">The type as which its value is deserialized.</param>
/// <param name="backing">Its field, if the contract fills that field.</param>
/// <param name="plain">The options without the contract.</param>
[RequiresUnreferencedCode("Serializes the application's types.")]
[RequiresDynamicCode("Serializes the application's types.")]
internal sealed class GetterCheck(JsonPropertyInfo property, Type readAs, FieldInfo? backing, JsonSerializerOptions plain)
{
    private readonly Func<object, object?> _get = property.Get!;
    private readonly bool _isCollection = Members.ElementOf(readAs) is not null;

    public OutsideInputs Inputs => field ??= OutsideInputs.Of((property.AttributeProvider as PropertyInfo)?.GetMethod);

    public static int? CountOf(object? collection) =>
        (collection as ICollection)?.Count ?? (collection as IEnumerable)?.Cast<object?>().Count();

    public object? Get(object owner) => _get(owner);

    /// <summary>Whether the object lacks the value. If the getter reads the clock or the culture, only its field can show that.</summary>
    public bool Lacks(object owner, object? value) =>
        Shows(owner, value) != true
        && (!Inputs.HasAny || (MemberSetter.FieldOf(property) is { } field && !Equals(field.GetValue(owner), value)));

    /// <summary>Whether the getter returns the value; null if the getter throws.</summary>
    public bool? Shows(object owner, object? value)
    {
        try
        {
            var shown = _get(owner);
            if (ReferenceEquals(shown, value) || shown is null || value is null or IConvertible)
            {
                return Equals(shown, value);
            }

            if (_isCollection && CountOf(shown) != CountOf(value))
            {
                return false;
            }

            // A getter that filters its field cannot restore the field.
            return (
                    _isCollection
                        ? CountOf(backing?.GetValue(owner)) > CountOf(value) || HaveSameElements(shown, value)
                        : value is ValueType && value.Equals(shown)
                )
                || (
                    property.CustomConverter is null
                        ? Write(shown, property.PropertyType).SequenceEqual(Write(value, readAs))
                        : value.Equals(shown)
                );
        }
        catch (Exception)
        {
            return null;
        }
    }

    private byte[] Write(object value, Type type) => JsonSerializer.SerializeToUtf8Bytes(value, type, plain);

    private static bool HaveSameElements(object first, object second) =>
        ((IEnumerable)first)
            .Cast<object?>()
            .Zip(((IEnumerable)second).Cast<object?>())
            .All(static pair => pair.First is IConvertible ? pair.First.Equals(pair.Second) : pair.First == pair.Second);
}
