using System.Collections;
using System.Collections.ObjectModel;
using System.Collections.Specialized;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>Describes how a property's deserialized value is stored in an object.</summary>
/// <param name="ReadAs">
/// The type as which the value is deserialized. For a read-only view, such as <c>IReadOnlySet</c>, this is the collection behind the view.
/// </param>
/// <param name="Set">Stores the value (the second argument) in the object (the first argument).</param>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
[RequiresDynamicCode("Creates generic collections of the application's types.")]
internal sealed record MemberSetter(Type ReadAs, Action<object, object?> Set)
{
    /// <summary>The getter computes its result from the field, and perhaps from members that are read later.</summary>
    public bool IsBehindCode { get; init; }

    /// <summary>The field that holds a property's value; null if none is known.</summary>
    public static FieldInfo? FieldOf(JsonPropertyInfo property) =>
        property.AttributeProvider is PropertyInfo member
            ? Members.AutomaticFieldOf(member) ?? Members.NamedFieldOf(member)
            : property.AttributeProvider as FieldInfo;

    /// <summary>Finds the setter for a property; null for a computed property.</summary>
    public static MemberSetter? For(JsonPropertyInfo property)
    {
        var (type, field) = (property.PropertyType, FieldOf(property));
        if (property.Set is { } set)
        {
            return new MemberSetter(type, field is null ? set : KeepingComparer(field, set));
        }

        if (property.AttributeProvider is PropertyInfo { SetMethod: not null } member)
        {
            return Into(type, field is null ? member.SetValue : KeepingComparer(field, member.SetValue));
        }

        if (field is null || ForField(type, field) is not { } setter)
        {
            return null;
        }

        return field.IsPublic || Members.IsAutomatic(field) ? setter
            : MethodCode.Returns((property.AttributeProvider as PropertyInfo)?.GetMethod, field)
                ? setter with
                {
                    Set = KeepingEmpty(field, setter.Set),
                }
            : setter with { IsBehindCode = true };
    }

    /// <summary>Finds the setter for the field of a property of the given type; null if the field cannot hold such a value.</summary>
    public static MemberSetter? ForField(Type type, FieldInfo field)
    {
        var isCollection = Members.ElementOf(field.FieldType) is { } element && element == Members.ElementOf(type);
        return isCollection || field.FieldType.IsAssignableFrom(type)
            ? Into(isCollection ? field.FieldType : type, KeepingSubscribers(field, KeepingComparer(field, field.SetValue)))
            : null;
    }

    private static MemberSetter Into(Type target, Action<object, object?> set)
    {
        var arguments = target.GenericTypeArguments;
        if (Members.IsMadeOf(target, typeof(IReadOnlySet<>)))
        {
            return new MemberSetter(typeof(HashSet<>).MakeGenericType(arguments), set);
        }

        return Members.IsMadeOf(target, typeof(ReadOnlyCollection<>)) || Members.IsMadeOf(target, typeof(ReadOnlyDictionary<,>))
            ? new MemberSetter(
                (arguments.Length == 1 ? typeof(List<>) : typeof(Dictionary<,>)).MakeGenericType(arguments),
                (owner, value) => set(owner, value is null ? null : Activator.CreateInstance(target, value))
            )
            : new MemberSetter(target, set);
    }

    /// <summary>Does not replace the constructor's empty collection with another empty one.</summary>
    private static Action<object, object?> KeepingEmpty(FieldInfo field, Action<object, object?> set)
    {
        return (owner, value) =>
        {
            if (!IsEmpty(value) || !IsEmpty(field.GetValue(owner)))
            {
                set(owner, value);
            }
        };

        static bool IsEmpty(object? value) =>
            value is IEnumerable elements and not (string or ValueType) && !elements.Cast<object?>().Any();
    }

    /// <summary>
    /// Gives a deserialized set or dictionary the comparer of the collection that the constructor created. The constructor's collection is
    /// not filled in place, because it may be a constant that all objects share.
    /// </summary>
    private static Action<object, object?> KeepingComparer(FieldInfo field, Action<object, object?> set)
    {
        if (
            Members.ElementOf(field.FieldType) is not { } element
            || field.FieldType.IsArray
            || Members.IsMadeOf(field.FieldType, typeof(List<>))
        )
        {
            return set;
        }

        var fill = FillerOf(element);
        return (owner, value) =>
        {
            var initial = field.GetValue(owner);
            var comparer = initial is null || value is null ? null : Members.ComparerOf(initial);
            var constructor =
                comparer is null || comparer.Equals(Members.ComparerOf(value!))
                    ? null
                    : initial!.GetType().GetConstructor([comparer.GetType()]);
            set(owner, constructor?.Invoke([comparer]) is { } alike && fill(alike, value) ? alike : value);
        };
    }

    /// <summary>
    /// Fills the observable collection that the constructor created instead of replacing it, because the constructor may have subscribed to
    /// its events.
    /// </summary>
    private static Action<object, object?> KeepingSubscribers(FieldInfo field, Action<object, object?> set)
    {
        if (!field.FieldType.IsAssignableTo(typeof(INotifyCollectionChanged)) || Members.ElementOf(field.FieldType) is not { } element)
        {
            return set;
        }

        var fill = FillerOf(element);
        return (owner, value) =>
        {
            if (field.GetValue(owner) is var initial && initial != value && !fill(initial, value))
            {
                set(owner, value);
            }
        };
    }

    private static Func<object?, object?, bool> FillerOf(Type element) =>
        typeof(MemberSetter)
            .GetMethod(nameof(TryFill), BindingFlags.Static | BindingFlags.NonPublic)!
            .MakeGenericMethod(element)
            .CreateDelegate<Func<object?, object?, bool>>();

    private static bool TryFill<T>(object? collection, object? elements)
    {
        if (collection is not ICollection<T> { IsReadOnly: false } target || elements is not IEnumerable<T> source)
        {
            return false;
        }

        target.Clear();
        foreach (var element in source)
        {
            target.Add(element);
        }

        // Another comparer may have merged elements.
        return target.Count == source.Count();
    }
}
