using System.Collections.ObjectModel;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>
/// Teaches System.Text.Json to read entities as people write them. By itself it writes each public property, but silently skips
/// those without a public setter when it reads. This contract fills them as an object-relational mapper does: through a private
/// setter or the property's field, and with a private constructor if no public one fits.
/// </summary>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
internal static class EntityContract
{
    public static void Extend(JsonTypeInfo type)
    {
        if (type.Kind != JsonTypeInfoKind.Object || Members.IsOfFramework(type.Type))
        {
            return;
        }

        var usesConstructor = type.CreateObject is null && HasFittingConstructor(type);
        HashSet<FieldInfo?> filled = [];
        for (var i = 0; i < type.Properties.Count; i++)
        {
            var property = type.Properties[i];
            if (property.Get is null || (usesConstructor && property.AssociatedParameter is not null))
            {
                continue;
            }

            var field = property.AttributeProvider is PropertyInfo member
                ? Members.AutomaticFieldOf(member) ?? Members.NamedFieldOf(member)
                : property.AttributeProvider as FieldInfo;
            if (property.Set is null && IsReadable(property) && WithSetter(type, property, field) is { } replacement)
            {
                type.Properties[i] = property = replacement;
            }

            filled.Add(property.Set is null ? null : field);
        }

        if (type.CreateObject is null && !usesConstructor && !type.Type.IsAbstract)
        {
            AddConstructor(type, filled);
        }
    }

    /// <summary>Whether System.Text.Json has chosen a constructor, and has a property for each of its parameters.</summary>
    private static bool HasFittingConstructor(JsonTypeInfo type) =>
        type.ConstructorAttributeProvider is ConstructorInfo chosen
        && (chosen.IsDefined(typeof(JsonConstructorAttribute))
            || chosen.GetParameters().Length == type.Properties.Count(static property => property.AssociatedParameter is not null));

    private static void AddConstructor(JsonTypeInfo type, HashSet<FieldInfo?> filled)
    {
        var made = type.Type;
        if (made.GetConstructor(Members.Declared, Type.EmptyTypes) is { } constructor)
        {
            type.CreateObject = () => constructor.Invoke(null);
        }
        else if (Members.FieldsOf(made).All(filled.Contains))
        {
            // The JSON has a value for each field, so a constructor has nothing to add.
            type.CreateObject = () => RuntimeHelpers.GetUninitializedObject(made);
        }
    }

    /// <summary>JSON can write an object by an interface or an abstract class, but reads it only if it is told the derived types.</summary>
    private static bool IsReadable(JsonPropertyInfo property)
    {
        var value = Members.ElementOf(property.PropertyType) ?? property.PropertyType;
        return !value.IsAbstract
            || Members.ElementOf(value) is not null
            || property.CustomConverter is not null
            || value.IsDefined(typeof(JsonDerivedTypeAttribute))
            || value.IsDefined(typeof(JsonConverterAttribute))
            || property.Options.Converters.Any(converter => converter.CanConvert(value));
    }

    /// <summary>Gives the property a setter if it can have one. Returns the property that takes its place; null if it stays.</summary>
    private static JsonPropertyInfo? WithSetter(JsonTypeInfo type, JsonPropertyInfo property, FieldInfo? field)
    {
        if (property.AttributeProvider is PropertyInfo { SetMethod: not null } member)
        {
            return Assign(type, property, member.PropertyType, member.SetValue);
        }

        if (field is null)
        {
            return null;
        }

        if (Members.ElementOf(field.FieldType) is { } element && element == Members.ElementOf(property.PropertyType))
        {
            var fill = typeof(EntityContract).GetMethod(nameof(TryFill), BindingFlags.Static | BindingFlags.NonPublic)!
                .MakeGenericMethod(element).CreateDelegate<Func<object?, object?, bool>>();
            return Assign(type, property, field.FieldType, (owner, value) =>
            {
                if (!field.IsInitOnly || !fill(field.GetValue(owner), value))
                {
                    field.SetValue(owner, value);
                }
            });
        }

        return field.FieldType.IsAssignableFrom(property.PropertyType) ? Assign(type, property, property.PropertyType, field.SetValue) : null;
    }

    /// <summary>Reads a property as the type of its target, which a read-only view such as <c>IReadOnlySet</c> is not.</summary>
    private static JsonPropertyInfo? Assign(JsonTypeInfo type, JsonPropertyInfo property, Type target, Action<object, object?> set)
    {
        var read = target;
        if (Members.IsMadeOf(target, typeof(IReadOnlySet<>)))
        {
            read = typeof(HashSet<>).MakeGenericType(target.GenericTypeArguments);
        }
        else if (Members.IsMadeOf(target, typeof(ReadOnlyCollection<>)) || Members.IsMadeOf(target, typeof(ReadOnlyDictionary<,>)))
        {
            read = (target.GenericTypeArguments.Length == 1 ? typeof(List<>) : typeof(Dictionary<,>)).MakeGenericType(target.GenericTypeArguments);
            var setView = set;
            set = (owner, value) => setView(owner, value is null ? null : Activator.CreateInstance(target, value));
        }

        if (read == property.PropertyType)
        {
            property.Set = set;
            return null;
        }

        if (property.CustomConverter is not null)
        {
            return null;
        }

        var replacement = type.CreateJsonPropertyInfo(read, property.Name);
        (replacement.Set, replacement.NumberHandling) = (set, property.NumberHandling);
        return replacement;
    }

    /// <summary>
    /// Fills the collection that the constructor has made, so that it keeps its comparer and its subscribers. A collection that
    /// has elements already is left alone, because it may be a constant that all objects share.
    /// </summary>
    private static bool TryFill<T>(object? collection, object? elements)
    {
        if (collection is not ICollection<T> { IsReadOnly: false, Count: 0 } target || elements is not IEnumerable<T> source)
        {
            return false;
        }

        foreach (var element in source)
        {
            target.Add(element);
        }

        return true;
    }
}
