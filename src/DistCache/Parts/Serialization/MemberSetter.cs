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
    /// <summary>The field that holds a property's value; null if none is known.</summary>
    public static FieldInfo? FieldOf(JsonPropertyInfo property) =>
        property.AttributeProvider is PropertyInfo member
            ? Members.AutomaticFieldOf(member) ?? Members.NamedFieldOf(member)
            : property.AttributeProvider as FieldInfo;

    /// <summary>Finds the setter for a property; null for a computed property.</summary>
    public static MemberSetter? For(JsonPropertyInfo property)
    {
        var (type, get, field) = (property.PropertyType, property.Get!, FieldOf(property));
        if (property.Set is { } set)
        {
            return new MemberSetter(type, field is null ? set : KeepingComparer(field, set));
        }

        if (property.AttributeProvider is PropertyInfo { SetMethod: not null } member)
        {
            return Into(type, field is null ? member.SetValue : KeepingComparer(field, member.SetValue));
        }

        if (field is null)
        {
            return null;
        }

        var isCollection = Members.ElementOf(field.FieldType) is { } element && element == Members.ElementOf(type);
        if (!isCollection && !field.FieldType.IsAssignableFrom(type))
        {
            return null;
        }

        var setter = Into(isCollection ? field.FieldType : type, KeepingSubscribers(field, KeepingComparer(field, field.SetValue)));
        return field.IsPublic || Members.IsAutomatic(field)
            ? setter
            : setter with
            {
                Set = BehindGetter(field, get, setter.Set, isCollection),
            };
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

    /// <summary>
    /// Guards a write to a backing field. A getter may compute its result from the field of the same name, as
    /// <c>Price => _price * 1.19m</c> does. So the field is written only if the getter does not return the value yet, and is restored if
    /// the getter does not return the value afterwards.
    /// </summary>
    private static Action<object, object?> BehindGetter(
        FieldInfo field,
        Func<object, object?> get,
        Action<object, object?> set,
        bool isCollection
    )
    {
        return (owner, value) =>
        {
            if (Shows(owner, value))
            {
                return;
            }

            var before = field.GetValue(owner);
            set(owner, value);
            if (!isCollection && !Shows(owner, value))
            {
                field.SetValue(owner, before);
            }
        };

        bool Shows(object owner, object? value)
        {
            try
            {
                if (!isCollection || value is null)
                {
                    return Equals(get(owner), value);
                }

                // Deserialized elements are new objects, so only counts are compared. An equal count is accepted only if it is zero, or if
                // the getter filters its field.
                var shown = CountOf(get(owner));
                return shown == CountOf(value) && (shown == 0 || shown != CountOf(field.GetValue(owner)));
            }
            catch (Exception)
            {
                // The getter needs a member that has not been read yet.
                return false;
            }
        }

        static int? CountOf(object? collection) => (collection as IEnumerable)?.Cast<object?>().Count();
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
            if (!fill(field.GetValue(owner), value))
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

        return true;
    }
}
