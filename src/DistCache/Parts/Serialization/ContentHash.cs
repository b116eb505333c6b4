using System.Collections;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace DistCache.Serialization;

/// <summary>
/// Hashes what <see cref="CopyComparison"/> compares, so that an element of a set finds its clone without trying all others. The hash only
/// orders the search, so it may leave out whatever can look different in a clone.
/// </summary>
/// <param name="isIgnored">The fields that the comparison ignores.</param>
/// <param name="owners">The objects that hold the set. A reference to one is null in a clone.</param>
internal sealed class ContentHash(Func<ComparedField, bool> isIgnored, IEnumerable<object> owners)
{
    /// <summary>The default depth of System.Text.Json.</summary>
    private const int MaximumDepth = 64;

    /// <summary>Ends the walk of a tangled graph behind fields that are not serialized.</summary>
    private const int MaximumValues = 100_000;

    private readonly HashSet<object> _path = new(owners, ReferenceEqualityComparer.Instance);

    /// <summary>The fields in which a query was found. A query must not run here, and is a list in a clone.</summary>
    private readonly HashSet<FieldInfo> _queries = [];

    /// <summary>The last content of each field, so that an object that all elements share is walked only once.</summary>
    private readonly Dictionary<FieldInfo, (object? Content, int Hash)> _last = [];
    private int _valuesLeft;

    /// <summary>If this changes, earlier hashes are out of date.</summary>
    public int QueryCount => _queries.Count;

    public int Of(object? element)
    {
        _valuesLeft = MaximumValues;
        var hash = Of(element, depth: 0);
        return _valuesLeft > 0 ? hash : 0;
    }

    private int Of(object? value, int depth)
    {
        if (--_valuesLeft <= 0 || depth == MaximumDepth || value is null or Delegate || Members.IsMadeOf(value.GetType(), typeof(Lazy<>)))
        {
            return 0;
        }

        value = CopyComparison.Unwrap(value);
        if (value is JsonNode or JsonElement)
        {
            return value.ToString()!.GetHashCode(StringComparison.Ordinal);
        }

        if (value is string or Enum || (value is not IEnumerable && CopyComparison.HasValueEquality(value.GetType())))
        {
            return value.GetHashCode();
        }

        if (CopyComparison.IsQuery(value) || !_path.Add(value))
        {
            return 0;
        }

        var hash = value is IEnumerable elements ? OfElements(elements, depth + 1) : OfFields(value, depth + 1);
        _path.Remove(value);
        return hash;
    }

    private int OfElements(IEnumerable elements, int depth)
    {
        // In a clone, an element of type object becomes a JsonElement.
        var type = elements.GetType();
        if (elements is ArrayList || type == typeof(object[]) || (type.GenericTypeArguments is [var only] && only == typeof(object)))
        {
            return 0;
        }

        try
        {
            return elements
                .Cast<object?>()
                .TakeWhile(_ => _valuesLeft > 0)
                .Aggregate(0, (sum, element) => sum + HashCode.Combine(Of(element, depth)));
        }
        catch (Exception exception) when (exception is not OutOfMemoryException)
        {
            // The comparison may never enumerate this collection: it can be shared, and in use on another thread.
            return 0;
        }
    }

    private int OfFields(object value, int depth)
    {
        var sum = 0;
        foreach (var field in ComparedField.Of(CopyComparison.TypeOf(value)))
        {
            // In a clone, a member of type object becomes a JsonElement, and the empty fields of a derived class vanish.
            if (field.Field.FieldType == typeof(object) || isIgnored(field) || _queries.Contains(field.Field))
            {
                continue;
            }

            var content = field.Field.GetValue(value);
            if (content is IEnumerable && CopyComparison.IsQuery(content))
            {
                _queries.Add(field.Field);
                _last.Clear();
            }
            else if (OfContent(field.Field, content, depth) is not 0 and var hash)
            {
                sum += HashCode.Combine(field.Field.Name, hash);
            }
        }

        return sum;
    }

    private int OfContent(FieldInfo field, object? content, int depth)
    {
        if (!_last.TryGetValue(field, out var last) || last.Content != content)
        {
            _last[field] = last = (content, Of(content, depth));
        }

        return last.Hash;
    }
}
