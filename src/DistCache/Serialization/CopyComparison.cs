using System.Collections;
using System.Collections.Immutable;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace DistCache.Serialization;

/// <summary>
/// Compares an object with its deserialized copy, field by field. The application's <c>Equals</c> is not asked, because that of an
/// entity often compares only the key. Collections are equal if their elements are, whatever their types.
/// </summary>
/// <param name="mayBeLost">The members that do not count.</param>
/// <param name="runsQueries">Whether a sequence that is computed at each enumeration, such as a query, is compared too.</param>
[UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "A member that the trimmer has removed holds no data.")]
[UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "The same.")]
internal sealed class CopyComparison(IReadOnlySet<string> mayBeLost, bool runsQueries = true)
{
    /// <summary>Instead of recursion, which a long chain of objects would overflow.</summary>
    private readonly Stack<(object? Original, object? Copy, string Member, bool IsHidden)> _open = new();

    /// <summary>Objects may refer to each other.</summary>
    private readonly HashSet<Pair> _seen = [];

    /// <summary>The first difference; null if there is none.</summary>
    public DataLoss? FindLoss(object? original, object? copy, string member)
    {
        _open.Push((original, copy, member, IsHidden: false));
        while (_open.TryPop(out var next))
        {
            if (Compare(next.Original, next.Copy, next.Member) is { } loss)
            {
                return next.IsHidden ? DataLoss.OfHiddenValue(next.Member) : loss;
            }
        }

        return null;
    }

    /// <summary>Compares two objects themselves, and leaves what they contain for later.</summary>
    private DataLoss? Compare(object? original, object? copy, string member)
    {
        if (ReferenceEquals(original, copy))
        {
            return null;
        }

        if (original is null || copy is null)
        {
            return DataLoss.OfValue(member);
        }

        if (original is Delegate || Members.IsMadeOf(original.GetType(), typeof(Lazy<>)))
        {
            // What they would compute cannot be compared. It is enough that the copy has one.
            return null;
        }

        (original, copy) = (Unwrap(original), Unwrap(copy));
        var type = TypeOf(original);
        var isCollection = original is IEnumerable and not (string or JsonNode) && copy is IEnumerable;
        if (
            type != TypeOf(copy)
            && original is not JsonNode
            && (!isCollection || (original is not IEnumerator && ComparedField.Of(type).Length > 0))
        )
        {
            return DataLoss.OfType(member, type, copy.GetType());
        }

        if (AreEqualValues(original, copy) is { } areEqual)
        {
            return areEqual ? null : DataLoss.OfValue(member);
        }

        if (!type.IsValueType && !_seen.Add(new Pair(original, copy)))
        {
            return null;
        }

        foreach (var field in type == TypeOf(copy) ? ComparedField.Of(type) : [])
        {
            if (!field.IsAmong(mayBeLost))
            {
                var (name, isHidden) = Members.IsOfFramework(type) ? (member, false) : (field.Member, !field.IsVisible);
                _open.Push((field.Field.GetValue(original), field.Field.GetValue(copy), name, isHidden));
            }
        }

        if (!isCollection || (!runsQueries && IsQuery(original)))
        {
            return null;
        }

        // Other comparers are not asked: Entity Framework Core gives its sets one by identity, which no reader depends on.
        return Members.ComparerOf(original) is StringComparer comparer
            && !comparer.Equals(StringComparer.Ordinal)
            && !comparer.Equals(Members.ComparerOf(copy))
                ? DataLoss.OfComparer(member)
            : HaveEqualElements((IEnumerable)original, (IEnumerable)copy, member) ? null
            : DataLoss.OfValue(member);
    }

    private static bool IsQuery(object sequence) => sequence is IQueryable or IEnumerator || sequence.GetType().Namespace == "System.Linq";

    /// <summary>Null for objects that must be compared by what they contain.</summary>
    private static bool? AreEqualValues(object original, object copy) =>
        (original, copy) switch
        {
            (string or Enum or int or long or bool or decimal or double or Guid, _) => original.Equals(copy),
            (DateTime first, DateTime second) => first == second && first.Kind == second.Kind,
            (DateTimeOffset first, DateTimeOffset second) => first.EqualsExact(second),
            (byte[] first, byte[] second) => first.AsSpan().SequenceEqual(second),
            (JsonNode first, _) => copy is JsonNode second && JsonNode.DeepEquals(first, second),
            (JsonElement first, JsonElement second) => first.ValueKind == second.ValueKind
                && (first.ValueKind == JsonValueKind.Undefined || JsonElement.DeepEquals(first, second)),
            _ => original is not IEnumerable && HasValueEquality(original.GetType()) ? original.Equals(copy) : null,
        };

    /// <summary>Tuples and other generic types would ask the <c>Equals</c> of what they contain.</summary>
    private static bool HasValueEquality(Type type) =>
        type.IsPrimitive
        || (
            Members.IsOfFramework(type)
            && !type.IsGenericType
            && type.GetMethod(nameof(Equals), [typeof(object)])?.DeclaringType != typeof(object)
        );

    private static object Unwrap(object value) =>
        value is JsonDocument document ? document.RootElement
        : Members.IsMadeOf(value.GetType(), typeof(ReadOnlyMemory<>)) || Members.IsMadeOf(value.GetType(), typeof(Memory<>))
            ? value.GetType().GetMethod(nameof(Memory<>.ToArray))?.Invoke(value, null) ?? value
        : value;

    /// <summary>A proxy for lazy loading counts as the entity from which it derives.</summary>
    private static Type TypeOf(object value) =>
        value.GetType() is { Namespace: "Castle.Proxies", BaseType: { } entity } ? entity : value.GetType();

    private bool HaveEqualElements(IEnumerable original, IEnumerable copy, string member)
    {
        List<object?> originals = [.. original.Cast<object?>()],
            copies = [.. copy.Cast<object?>()];
        if (originals.Count != copies.Count)
        {
            return false;
        }

        if (original is IDictionary first && copy is IDictionary second && first.Keys.Cast<object>().All(second.Contains))
        {
            foreach (var key in first.Keys)
            {
                _open.Push((first[key], second[key], member, IsHidden: false));
            }

            return true;
        }

        if (IsUnordered(original.GetType()) || IsUnordered(copy.GetType()))
        {
            copies = InOrderOf(originals, copies);
        }

        for (var i = originals.Count - 1; i >= 0; i--)
        {
            _open.Push((originals[i], copies[i], member, IsHidden: false));
        }

        return true;
    }

    /// <summary>Sets that enumerate by hash code. A <see cref="HashSet{T}"/> that was only added to keeps its order.</summary>
    private static bool IsUnordered(Type type) =>
        !Members.IsMadeOf(type, typeof(HashSet<>))
        && !Members.IsMadeOf(type, typeof(SortedSet<>))
        && !Members.IsMadeOf(type, typeof(ImmutableSortedSet<>))
        && Array.Exists(type.GetInterfaces(), static other =>
            Members.IsMadeOf(other, typeof(IReadOnlySet<>)) || Members.IsMadeOf(other, typeof(ISet<>))
        );

    /// <summary>Puts each copy beside its original: that which it equals, or else the first one whose contents it has.</summary>
    private List<object?> InOrderOf(List<object?> originals, List<object?> copies)
    {
        var rest = new HashSet<object?>(copies);
        if (rest.Count != copies.Count)
        {
            return copies;
        }

        return originals.ConvertAll(original =>
        {
            var match = rest.TryGetValue(original, out var equal)
                ? equal
                : rest.FirstOrDefault(
                    copy => CanNest() && new CopyComparison(mayBeLost, runsQueries).FindLoss(original, copy, "") is null,
                    rest.First()
                );
            rest.Remove(match);
            return match;
        });

        static bool CanNest()
        {
            RuntimeHelpers.EnsureSufficientExecutionStack();
            return true;
        }
    }

    /// <summary>Two objects, compared by identity.</summary>
    private readonly record struct Pair(object Original, object Copy)
    {
        public bool Equals(Pair other) => ReferenceEquals(Original, other.Original) && ReferenceEquals(Copy, other.Copy);

        public override int GetHashCode() => HashCode.Combine(RuntimeHelpers.GetHashCode(Original), RuntimeHelpers.GetHashCode(Copy));
    }
}
