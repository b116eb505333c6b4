using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>Decides which types the <see cref="EntityContract"/> can read, and with which constructor and setters.</summary>
/// <param name="plain">The options without the contract.</param>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
[RequiresDynamicCode("Creates generic collections of the application's types.")]
internal sealed class ReadableTypes(JsonSerializerOptions plain)
{
    /// <summary>Whether System.Text.Json can construct the object without help.</summary>
    public static bool HasFittingConstructor(JsonTypeInfo type) =>
        type.CreateObject is not null
        || (
            type.ConstructorAttributeProvider is ConstructorInfo chosen
            && chosen.GetParameters().Length
                == type.Properties.Count(static property => property.AssociatedParameter is { IsMemberInitializer: false })
        );

    public static ConstructorInfo? ParameterlessConstructorOf(Type type) => type.GetConstructor(Members.Declared, Type.EmptyTypes);

    /// <summary>Finds a better way to construct the object than System.Text.Json's own; null if there is none.</summary>
    /// <param name="type">The object's type.</param>
    /// <param name="seen">The types that are being examined, or were found readable.</param>
    public Func<object>? FindConstructor(JsonTypeInfo type, HashSet<Type> seen)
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

        var filled = type.Properties.Where(property => IsWritten(property) && FindSetter(property, seen) is not null).ToList();
        var omitted = HasFittingConstructor(type) ? [] : type.Properties.Where(IsOmittedWithField).ToList();
        if (!omitted.TrueForAll(property => IsMemoized(made, property) || IsConstant(property)))
        {
            // The options keep a part of the object's data out of the JSON.
            return null;
        }

        var restored = filled.Concat(omitted.Where(property => IsMemoized(made, property)));
        var unfilled = Members.FieldsOf(made).Except(restored.Select(MemberSetter.FieldOf).OfType<FieldInfo>()).ToList();

        // System.Text.Json cannot preserve the references of members if it calls a constructor with parameters.
        var fits =
            HasFittingConstructor(type)
            && (
                plain.ReferenceHandler is null
                || plain.ReferenceHandler == ReferenceHandler.IgnoreCycles
                || type.Properties.All(static property => property.PropertyType.IsValueType || property.PropertyType == typeof(string))
            );
        if (ParameterlessConstructorOf(made) is not { } constructor)
        {
            // There is no parameterless constructor. If the JSON has a value for every field, no constructor needs to run.
            return !fits && unfilled.Count == 0 ? () => RuntimeHelpers.GetUninitializedObject(made) : null;
        }

        // An entity's public constructor creates a new entity, and may raise a domain event for that. So the public constructor is used
        // only if the object would otherwise lack a parameter's value, or a value that the constructor may compute. A list of an abstract
        // type is assumed to be the list of domain events.
        var isNeeded =
            fits
            && (
                type.Properties.Any(property => property.AssociatedParameter is not null && !filled.Contains(property))
                || unfilled.Exists(static field =>
                    ComparedField.IsData(field) && Members.ElementOf(field.FieldType) is not { IsAbstract: true }
                )
            );
        return isNeeded
            ? null
            : WithoutInitializers(constructor, [.. filled.Where(IsOmittedIfDefault).Select(MemberSetter.FieldOf).OfType<FieldInfo>()]);
    }

    /// <summary>How the property is filled; null if it stays skipped.</summary>
    public MemberSetter? FindSetter(JsonPropertyInfo property, HashSet<Type> seen)
    {
        var setter = MemberSetter.For(property);
        return setter is null || property.Set is not null ? setter
            : property.CustomConverter is not null || property.IsExtensionData ? (setter.ReadAs == property.PropertyType ? setter : null)
            : IsReadable(setter.ReadAs, seen) ? setter
            : null;
    }

    /// <summary>
    /// Whether the type can be deserialized. System.Text.Json can write many types that it cannot read, such as interfaces, abstract
    /// classes and time zones. Reading such a member would throw.
    /// </summary>
    public bool IsReadable(Type declared, HashSet<Type> seen)
    {
        declared = Nullable.GetUnderlyingType(declared) ?? declared;
        if (Members.IsOfFSharp(declared))
        {
            return Array.TrueForAll(declared.GenericTypeArguments, inner => IsReadable(inner, seen));
        }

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

    public bool IsOmittedIfDefault(JsonPropertyInfo property) =>
        (property.PropertyType.IsValueType || (property.IsGetNullable && Members.ElementOf(property.PropertyType) is null))
        && (
            (
                (property.AttributeProvider as MemberInfo)?.GetCustomAttribute<JsonIgnoreAttribute>()?.Condition
                ?? plain.DefaultIgnoreCondition
            ) switch
            {
                JsonIgnoreCondition.WhenWritingDefault => true,
                JsonIgnoreCondition.WhenWritingNull => property.IsGetNullable,
                _ => false,
            }
        );

    /// <summary>
    /// Whether the type is an enumeration class: its only instances are static constants, which are compared by reference. A deserialized
    /// instance would equal none of them.
    /// </summary>
    private static bool HasIdentity(Type type) =>
        type.IsClass
        && type.GetConstructors().Length == 0
        && type.GetMethod(nameof(Equals), [typeof(object)])?.DeclaringType == typeof(object)
        && Array.Exists(type.GetFields(BindingFlags.Static | BindingFlags.Public | BindingFlags.NonPublic), field =>
            field.FieldType == type
        );

    private bool IsOmittedWithField(JsonPropertyInfo property) =>
        property.Get is not null && !IsWritten(property) && MemberSetter.FieldOf(property) is not null;

    private static bool IsMemoized(Type owner, JsonPropertyInfo property) =>
        Array.Exists(ComparedField.Of(owner), field => field.Field == MemberSetter.FieldOf(property) && field.IsMemoized());

    private static bool IsConstant(JsonPropertyInfo property) =>
        property.AttributeProvider is not PropertyInfo { SetMethod: not null } && MethodCode.IsConstant(MemberSetter.FieldOf(property)!);

    /// <summary>A value that the JSON omits is the default value, and not the value of the member's initializer.</summary>
    private static Func<object> WithoutInitializers(ConstructorInfo constructor, FieldInfo[] omitted) =>
        () =>
        {
            var made = constructor.Invoke(null);
            foreach (var field in omitted)
            {
                field.SetValue(made, null);
            }

            return made;
        };

    private bool IsWritten(JsonPropertyInfo property) =>
        property.Get is not null
        && (
            property.Set is not null
            || Members.ElementOf(property.PropertyType) is not null
            || !(property.AttributeProvider is FieldInfo ? plain.IgnoreReadOnlyFields : plain.IgnoreReadOnlyProperties)
        );

    /// <summary>
    /// Whether System.Text.Json can construct the collection. The metadata do not say, so this method deserializes an empty one.
    /// </summary>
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
