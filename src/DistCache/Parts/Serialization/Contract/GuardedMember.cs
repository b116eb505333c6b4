using System.Collections;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace DistCache.Serialization;

/// <summary>
/// A property that plain System.Text.Json skips, and that the contract fills. The application's code may already have given its field the
/// right value, or its getter may compute another value from the field, as <c>Price => _price * 1.19m</c> does.
/// </summary>
/// <param name="property">The property.</param>
/// <param name="backing">Its field.</param>
/// <param name="setter">How it is filled.</param>
/// <param name="plain">The options without the contract.</param>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
[RequiresDynamicCode("Creates generic collections of the application's types.")]
internal sealed class GuardedMember(JsonPropertyInfo property, FieldInfo backing, MemberSetter setter, JsonSerializerOptions plain)
{
    /// <summary>A generic type can have members of ever more deeply nested instantiations of itself.</summary>
    private const int MostTypes = 100;

    private readonly Type? _element = Members.ElementOf(setter.ReadAs);
    private readonly MemberSetter? _fieldSetter = MemberSetter.ForField(property.PropertyType, backing);
    private readonly bool _mayBeDamaged = MayBeDamaged(setter.ReadAs, []);

    public GetterCheck Getter { get; } = new(property, setter.ReadAs, backing, plain);

    public FieldInfo Field => backing;

    /// <summary>The constructor whose value for the field the contract has cleared, in case the JSON omits the member.</summary>
    public ConstructorInfo? Initializer { get; init; }

    /// <summary>Plain System.Text.Json would pass the member's value to a constructor.</summary>
    public bool IsParameter { get; init; }

    public void Set(object owner, object? value)
    {
        if (!HasBetter(owner, value))
        {
            setter.Set(owner, value);
        }
    }

    /// <summary>
    /// Defers the final assignment to <see cref="UnfinishedObjects"/>. A plain member is also set now, because later setters may need it.
    /// </summary>
    public void SetAndWait(object owner, object? value)
    {
        if (!setter.IsBehindCode)
        {
            Set(owner, value);
            value = Snapshot(value);
        }

        if (_fieldSetter is not null && (value is null || _fieldSetter.ReadAs.IsInstanceOfType(value)))
        {
            UnfinishedObjects.Wait(owner, this, value);
        }
    }

    /// <summary>Writes the field, unless the getter already returns the value.</summary>
    public bool TryFill(object owner, object? value, out object? before)
    {
        before = null;
        if (Getter.Shows(owner, value) == true || HasBetter(owner, value))
        {
            return false;
        }

        before = backing.GetValue(owner);
        _fieldSetter!.Set(owner, value);
        return true;
    }

    /// <summary>Undoes <see cref="TryFill"/> if the getter still does not return the value. False if data is lost.</summary>
    public bool KeepOrUndo(object owner, object? value, object? before)
    {
        // A getter that still throws may need the object's parent, which is not complete yet.
        if (_element is not null || Getter.Shows(owner, value) != false)
        {
            return true;
        }

        var shownIfFilled = Getter.Get(owner);
        if (Initializer is not null && DefaultValues.IsZero(before))
        {
            before = backing.GetValue(Initializer.Invoke(null));
        }

        backing.SetValue(owner, before);

        if (!Getter.Inputs.HasAny)
        {
            return false;
        }

        // Another time or culture explains the difference if the field plays no part. A clock also explains a result that keeps changing.
        // Nothing excuses a getter that would now pass off the unfilled field as its result.
        if (Getter.Shows(owner, shownIfFilled) == true || (Getter.Inputs.HasClock && Getter.Shows(owner, before) == false))
        {
            return true;
        }

        if (IsParameter)
        {
            _fieldSetter!.Set(owner, value);
        }

        return IsParameter;
    }

    /// <summary>A callback that expects a list to be skipped has added its elements a second time.</summary>
    public void RemoveDuplicates(object owner, object? value)
    {
        if (
            value is IList { Count: > 0 } list
            && GetterCheck.CountOf(backing.GetValue(owner)) > list.Count
            && Getter.Shows(owner, value) == false
        )
        {
            _fieldSetter!.Set(owner, value);
        }
    }

    /// <summary>Copies a list, to which the object's code may add.</summary>
    public static object? Snapshot(object? value)
    {
        if (value is not IList list || !Members.IsMadeOf(list.GetType(), typeof(List<>)))
        {
            return value;
        }

        var copy = (IList)Activator.CreateInstance(list.GetType())!;
        foreach (var element in list)
        {
            copy.Add(element);
        }

        return copy;
    }

    /// <summary>Whether the value is only a damaged copy of what the constructor has put into the field.</summary>
    private bool HasBetter(object owner, object? value)
    {
        if (
            value is null or IConvertible
            || property.CustomConverter is not null
            || (!_mayBeDamaged && (_element ?? setter.ReadAs).IsSealed)
        )
        {
            return false;
        }

        var present = backing.GetValue(owner);
        if (
            !setter.ReadAs.IsInstanceOfType(present)
            || (_element is not null && (present is ValueType || GetterCheck.CountOf(present) is 0))
        )
        {
            return false;
        }

        var isDerived = _element is null
            ? present.GetType() != value.GetType()
            : ((IEnumerable)present).Cast<object?>().Any(one => one?.GetType() != _element);
        try
        {
            return (_mayBeDamaged || isDerived)
                && CopyComparison.AreEqual(
                    value,
                    JsonSerializer.Deserialize(
                        JsonSerializer.SerializeToUtf8Bytes(present, setter.ReadAs, plain),
                        setter.ReadAs,
                        property.Options
                    )
                )
                && !CopyComparison.AreEqual(present, value);
        }
        catch (Exception)
        {
            // The current value cannot be serialized, so it is not the one that was stored.
            return false;
        }
    }

    /// <summary>Whether JSON can change a value that has exactly this type. This keeps the cost of the comparison off most hits.</summary>
    private static bool MayBeDamaged(Type type, HashSet<Type> seen) =>
        seen.Count > MostTypes
        || (
            seen.Add(type)
            && (
                Members.IsOfFramework(type) || type.IsEnum || type.IsArray
                    ? type == typeof(object)
                        || type.Name.EndsWith("Stack`1", StringComparison.Ordinal)
                        || type.GenericTypeArguments.Append(type.GetElementType() ?? type).Any(inner => MayBeDamaged(inner, seen))
                    : ComparedField.Of(type).Any(field => !field.IsVisible || MayBeDamaged(field.Field.FieldType, seen))
            )
        );
}
