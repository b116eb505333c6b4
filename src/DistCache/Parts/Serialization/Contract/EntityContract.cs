using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>
/// Extends System.Text.Json so that it can deserialize typical domain entities. By default, System.Text.Json writes every public property,
/// but on reading silently skips properties without a public setter. This contract fills such properties as an object-relational mapper
/// does: through a private setter or the backing field, and with a private constructor. A property that the contract cannot fill is still
/// skipped, and the round-trip check reports the loss. The contract learns no further kinds of class: see decision 0057.
/// </summary>
/// <param name="plain">The same options without this contract.</param>
/// <param name="defersFailures">Whether this is the last attempt to read, in which a setter that throws runs again at the end.</param>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
[RequiresDynamicCode("Creates generic collections of the application's types.")]
internal sealed class EntityContract(JsonSerializerOptions plain, bool defersFailures)
{
    private readonly ReadableTypes _readable = new(plain);

    public void Extend(JsonTypeInfo type)
    {
        if (type.Kind != JsonTypeInfoKind.Object || Members.IsOfFramework(type.Type) || Members.IsOfFSharp(type.Type))
        {
            return;
        }

        var create = _readable.FindConstructor(type, []);
        var (callback, mustBeWhole) = (type.OnDeserialized, !ReadableTypes.HasFittingConstructor(type));
        var runsCode = callback is not null || type.Properties.Any(HasSetterWithCode);
        var setters = type.Properties.Select(property => ChooseSetter(type, property, create is not null, mustBeWhole)).ToList();

        // The contract changes what a setter sees if it defers a field, or if it chooses the constructor.
        var isReordered = setters.Exists(static one => one.Setter is { IsBehindCode: true }) || create is not null;
        var repeats =
            type.Properties.Any(static property => HasSetterWithCode(property) && !HasEmptySetter(property))
            && (isReordered || (defersFailures && setters.Exists(static one => one.Field is not null)));
        var waits = repeats;
        foreach (var (index, (chosen, field)) in setters.Index())
        {
            if (chosen is not { } setter)
            {
                continue;
            }

            var property = type.Properties[index];
            if (
                repeats
                && !property.IsExtensionData
                && !HasEmptySetter(property)
                && (field is null || (defersFailures && HasSetterWithCode(property)))
            )
            {
                var getter = new GetterCheck(property, setter.ReadAs, backing: null, plain);
                setter = setter with { Set = UnfinishedObjects.Repeatable(getter, setter.Set, defersFailures) };
            }

            if (field is not null)
            {
                var member = new GuardedMember(property, field, setter, plain)
                {
                    Initializer =
                        mustBeWhole && _readable.IsOmittedIfDefault(property) ? ReadableTypes.ParameterlessConstructorOf(type.Type) : null,
                    IsParameter = !mustBeWhole && property.AssociatedParameter is not null,
                };
                waits |= runsCode || setter.IsBehindCode;
                setter = setter with { Set = runsCode || setter.IsBehindCode ? member.SetAndWait : member.Set };
            }

            if (setter.Set != property.Set)
            {
                Apply(type, index, setter);
            }
        }

        if (waits)
        {
            FieldInfo[] fields = [.. Members.FieldsOf(type.Type)];
            var prefersPlain = !defersFailures && create is not null && !mustBeWhole && callback is null;
            type.OnDeserialized = owner => UnfinishedObjects.Finish(owner, callback, fields, mustBeWhole, prefersPlain);
        }

        if (create is not null)
        {
            type.CreateObject = create;
        }
    }

    /// <summary>How a property is filled, and its field if plain System.Text.Json would skip the property.</summary>
    private (MemberSetter? Setter, FieldInfo? Field) ChooseSetter(
        JsonTypeInfo type,
        JsonPropertyInfo property,
        bool hasOwnConstructor,
        bool mustBeWhole
    )
    {
        if (property.Get is null || (!hasOwnConstructor && property.AssociatedParameter is not null))
        {
            return default;
        }

        var stray = mustBeWhole && hasOwnConstructor ? FindStrayField(type, property) : null;
        var setter = stray is null
            ? _readable.FindSetter(property, [])
            : MemberSetter.ForField(property.PropertyType, stray)! with
            {
                IsBehindCode = true,
            };
        return setter is null || (!hasOwnConstructor && setter.ReadAs != property.PropertyType && IsPopulated(type, property))
            ? default
            : (setter, property is { Set: null, IsExtensionData: false } ? stray ?? MemberSetter.FieldOf(property) : null);
    }

    /// <summary>
    /// The field behind a getter that is named differently, as in <c>Value => _data</c>. A private constructor would leave it empty.
    /// </summary>
    private FieldInfo? FindStrayField(JsonTypeInfo type, JsonPropertyInfo property)
    {
        if (
            property is not { Get: not null, CustomConverter: null, AttributeProvider: PropertyInfo { SetMethod: null } member }
            || MemberSetter.FieldOf(property) is not null
        )
        {
            return null;
        }

        var fields = Array.FindAll(ComparedField.Of(type.Type), field =>
            field.Field.FieldType == property.PropertyType
            && !field.IsVisible
            && MethodCode.Uses(member.GetMethod, field.Field)
            && !field.IsDispensable
        );
        return fields is [var only] && _readable.IsReadable(property.PropertyType, []) ? only.Field : null;
    }

    private static bool HasSetterWithCode(JsonPropertyInfo property) =>
        property.AttributeProvider is PropertyInfo { SetMethod: { } set } && !set.IsDefined(typeof(CompilerGeneratedAttribute));

    /// <summary>Some serializers need a setter for a computed property.</summary>
    private static bool HasEmptySetter(JsonPropertyInfo property) =>
        property.AttributeProvider is PropertyInfo { SetMethod: { IsAbstract: false } set } && MethodCode.IsEmpty(set);

    /// <summary>Whether System.Text.Json adds to the collection that the getter returns.</summary>
    private bool IsPopulated(JsonTypeInfo type, JsonPropertyInfo property) =>
        (property.ObjectCreationHandling ?? type.PreferredPropertyObjectCreationHandling ?? plain.PreferredObjectCreationHandling)
            == JsonObjectCreationHandling.Populate
        && type.CreateObject is not null
        && property.PropertyType.Name is "IList`1" or "ICollection`1" or "ISet`1" or "IDictionary`2"
        && MemberSetter.FieldOf(property) is { IsInitOnly: true };

    private static void Apply(JsonTypeInfo type, int index, MemberSetter setter)
    {
        var property = type.Properties[index];
        if (setter.ReadAs != property.PropertyType)
        {
            var replacement = type.CreateJsonPropertyInfo(setter.ReadAs, property.Name);
            replacement.NumberHandling = property.NumberHandling;
            type.Properties[index] = property = replacement;
        }

        property.Set = setter.Set;
    }
}
