using System.Collections.Concurrent;
using System.Reflection;
using System.Runtime.CompilerServices;
using DistCache.Serialization;

namespace DistCache.Hybrid;

/// <summary>
/// Estimates the heap that an instance keeps alive, by following its fields once. It runs none of the application's getters. An object that
/// several instances share counts for each of them.
/// </summary>
internal static class RetainedSize
{
    /// <summary>
    /// The estimate is at most this multiple of the serialized length; an immutable set of digits takes half of that. The limit ends a walk
    /// that has strayed into the application's shared objects.
    /// </summary>
    private const int LargestFactor = 64;

    private static readonly int HeaderBytes = 2 * IntPtr.Size;
    private static readonly ConcurrentDictionary<Type, Layout> Layouts = new();

    /// <summary>The result is at least the serialized length, because Native AOT may hide fields.</summary>
    public static long Of<T>(T value, long serializedBytes) =>
        !RuntimeHelpers.IsReferenceOrContainsReferences<T>() ? Unsafe.SizeOf<T>()
        : value is string text ? BytesOf(text)
        : Math.Max(serializedBytes, WalkOrZero(value, LargestFactor * serializedBytes));

    private static long WalkOrZero(object? root, long limit)
    {
        try
        {
            return Walk(root, limit);
        }
        catch (Exception exception) when (exception is NotSupportedException or TypeLoadException or IOException or MemberAccessException)
        {
            // Native AOT may list a field without code to read it, and a field's assembly may be missing. Neither must fail a call.
            return 0;
        }
    }

    private static long Walk(object? root, long limit)
    {
        var seen = new HashSet<object>(ReferenceEqualityComparer.Instance);
        var open = new Stack<object>();
        var bytes = 0L;
        Add(root, isInline: false);
        while (bytes < limit && open.TryPop(out var next))
        {
            var layout = LayoutOf(next.GetType());
            if (next is Array array)
            {
                foreach (var element in array)
                {
                    Add(element, layout.HasInlineElements);
                }
            }

            foreach (var field in layout.Links)
            {
                Add(field.GetValue(next), field.FieldType.IsValueType);
            }
        }

        return Math.Min(bytes, limit);

        void Add(object? value, bool isInline)
        {
            if (value is null or Delegate or MemberInfo || !(isInline || seen.Add(value)))
            {
                return;
            }

            if (value is string text)
            {
                bytes += BytesOf(text);
                return;
            }

            var layout = LayoutOf(value.GetType());
            bytes += isInline ? 0 : ObjectBytes(value is Array array ? IntPtr.Size + (array.LongLength * layout.Bytes) : layout.Bytes);
            if (layout.HasLinks)
            {
                open.Push(value);
            }
        }
    }

    private static long BytesOf(string text) => ObjectBytes(sizeof(int) + ((text.Length + 1L) * sizeof(char)));

    private static long ObjectBytes(long content) => (HeaderBytes + Math.Max(content, 1) + IntPtr.Size - 1) & -IntPtr.Size;

    private static Layout LayoutOf(Type type) => Layouts.GetOrAdd(type, Describe);

    private static Layout Describe(Type type)
    {
        if (type.GetElementType() is { } element)
        {
            return new Layout(SizeOf(element), [], MayLink(element), element.IsValueType);
        }

        FieldInfo[] fields = [.. Members.FieldsOf(type)];
        var links = Array.FindAll(fields, static field => ComparedField.IsData(field) && MayLink(field.FieldType));
        return new Layout(fields.Sum(static field => SizeOf(field.FieldType)), links, links.Length > 0, HasInlineElements: false);
    }

    private static int SizeOf(Type type) => type.IsValueType ? RuntimeHelpers.SizeOf(type.TypeHandle) : IntPtr.Size;

    private static bool MayLink(Type type) =>
        type is { IsPrimitive: false, IsEnum: false, IsPointer: false, IsFunctionPointer: false }
        && (!type.IsValueType || LayoutOf(type).HasLinks);

    /// <param name="Bytes">The size of the fields, or of one element of an array.</param>
    /// <param name="Links">The fields that may lead to other objects.</param>
    /// <param name="HasLinks">A field or an element may lead to other objects.</param>
    /// <param name="HasInlineElements">The type is an array of value types.</param>
    private sealed record Layout(int Bytes, FieldInfo[] Links, bool HasLinks, bool HasInlineElements);
}
