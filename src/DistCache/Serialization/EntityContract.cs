using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>
/// Teaches System.Text.Json to read entities as people write them. By itself it writes each public property, but silently skips
/// those without a public setter when it reads. This contract fills them as an object-relational mapper does: through a private
/// setter or the property's field, and with a private constructor. What it cannot fill stays skipped, and the check of the round
/// trip reports that.
/// </summary>
/// <param name="plain">The same options without this contract.</param>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
internal sealed class EntityContract(JsonSerializerOptions plain)
{
    public void Extend(JsonTypeInfo type)
    {
        if (type.Kind != JsonTypeInfoKind.Object || Members.IsOfFramework(type.Type))
        {
            return;
        }

        var create = FindConstructor(type, []);
        for (var i = 0; i < type.Properties.Count; i++)
        {
            var property = type.Properties[i];
            var isParameter = create is null && property.AssociatedParameter is not null;
            if (property.Get is not null && !isParameter && FindSetter(property, []) is { } setter && setter.Set != property.Set)
            {
                Apply(type, i, setter);
            }
        }

        if (create is not null)
        {
            type.CreateObject = create;
        }
    }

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

    /// <summary>Whether System.Text.Json can make the object by itself.</summary>
    private static bool HasFittingConstructor(JsonTypeInfo type) =>
        type.CreateObject is not null
        || (
            type.ConstructorAttributeProvider is ConstructorInfo chosen
            && chosen.GetParameters().Length
                == type.Properties.Count(static property => property.AssociatedParameter is { IsMemberInitializer: false })
        );

    /// <summary>An enumeration class: it has only its constants, which are compared by identity. A copy would equal none of them.</summary>
    private static bool HasIdentity(Type type) =>
        type.IsClass
        && type.GetConstructors().Length == 0
        && type.GetMethod(nameof(Equals), [typeof(object)])?.DeclaringType == typeof(object)
        && Array.Exists(type.GetFields(BindingFlags.Static | BindingFlags.Public | BindingFlags.NonPublic), field =>
            field.FieldType == type
        );

    /// <summary>A better way to make the object than that of System.Text.Json; null if there is none.</summary>
    /// <param name="type">The object's type.</param>
    /// <param name="seen">The types that are being examined, or were found readable.</param>
    private Func<object>? FindConstructor(JsonTypeInfo type, HashSet<Type> seen)
    {
        var made = type.Type;
        if (
            type.CreateObject is not null
            || made.IsAbstract
            || Members.IsOfFramework(made)
            || HasIdentity(made)
            || type.ConstructorAttributeProvider?.IsDefined(typeof(JsonConstructorAttribute), inherit: false) == true
            || type.Properties.Any(static property => property.AssociatedParameter is { IsMemberInitializer: true })
        )
        {
            return null;
        }

        var filled = type.Properties.Where(property => property.Get is not null && FindSetter(property, seen) is not null).ToList();
        var unfilled = Members.FieldsOf(made).Except(filled.Select(MemberSetter.FieldOf).OfType<FieldInfo>()).ToList();

        // System.Text.Json cannot preserve the references of members if it calls a constructor with parameters.
        var fits =
            HasFittingConstructor(type)
            && (
                plain.ReferenceHandler is null
                || plain.ReferenceHandler == ReferenceHandler.IgnoreCycles
                || type.Properties.All(static property => property.PropertyType.IsValueType || property.PropertyType == typeof(string))
            );
        if (made.GetConstructor(Members.Declared, Type.EmptyTypes) is not { } constructor)
        {
            // If the JSON has a value for each field, a constructor has nothing to add.
            return !fits && unfilled.Count == 0 ? () => RuntimeHelpers.GetUninitializedObject(made) : null;
        }

        // The public constructor of an entity makes a new one, and may raise an event for that. It is used only if the object would
        // otherwise lack a parameter's value, or a value that the constructor may compute. A list of an abstract type is
        // taken for the list of those events.
        var isNeeded =
            fits
            && (
                type.Properties.Any(property => property.AssociatedParameter is not null && !filled.Contains(property))
                || unfilled.Exists(static field =>
                    ComparedField.IsData(field) && Members.ElementOf(field.FieldType) is not { IsAbstract: true }
                )
            );
        return isNeeded ? null : () => constructor.Invoke(null);
    }

    /// <summary>How the property is filled; null if it stays skipped.</summary>
    private MemberSetter? FindSetter(JsonPropertyInfo property, HashSet<Type> seen)
    {
        var setter = MemberSetter.For(property);
        return setter is null || property.Set is not null ? setter
            : property.CustomConverter is not null ? (setter.ReadAs == property.PropertyType ? setter : null)
            : IsReadable(setter.ReadAs, seen) ? setter
            : null;
    }

    /// <summary>JSON can write much that it cannot read: an interface, an abstract class, a time zone. Reading such a member would throw.</summary>
    private bool IsReadable(Type declared, HashSet<Type> seen)
    {
        declared = Nullable.GetUnderlyingType(declared) ?? declared;
        if (!seen.Add(declared))
        {
            return true;
        }

        var isReadable =
            plain.TryGetTypeInfo(declared, out var type)
            && (
                type.PolymorphismOptions is not null
                || type.Kind switch
                {
                    JsonTypeInfoKind.None => true,
                    JsonTypeInfoKind.Object => !HasIdentity(declared)
                        && (HasFittingConstructor(type) || FindConstructor(type, seen) is not null)
                        && type.Properties.All(property =>
                            property.CustomConverter is not null
                            || (property.Set is null && property.AssociatedParameter is null)
                            || IsReadable(property.PropertyType, seen)
                        ),
                    _ => CanBeEmpty(type) && IsReadable(type.ElementType!, seen),
                }
            );
        if (!isReadable)
        {
            seen.Remove(declared);
        }

        return isReadable;
    }

    /// <summary>The metadata do not say which collections System.Text.Json can make, so it is tried.</summary>
    private static bool CanBeEmpty(JsonTypeInfo collection)
    {
        try
        {
            JsonSerializer.Deserialize(collection.Kind == JsonTypeInfoKind.Dictionary ? "{}"u8 : "[]"u8, collection);
            return true;
        }
        catch (NotSupportedException)
        {
            return false;
        }
    }
}
