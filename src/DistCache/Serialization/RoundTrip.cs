using System.Buffers;
using System.Collections.Frozen;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Serialization;

/// <summary>Finds out whether a value survives its serializer, by reading it again and comparing the copy.</summary>
internal static class RoundTrip
{
    /// <summary>The first loss; null if the copy has everything.</summary>
    /// <param name="value">The value.</param>
    /// <param name="payload">What the serializer has made of it.</param>
    /// <param name="serializer">The serializer.</param>
    /// <param name="mayBeLost">The members that do not count, each as <c>Member</c> or <c>Type.Member</c>.</param>
    /// <param name="runsQueries">Whether a sequence that is computed at each enumeration, such as a query, is compared too.</param>
    public static DataLoss? FindLoss<T>(
        T value,
        ReadOnlyMemory<byte> payload,
        IHybridCacheSerializer<T> serializer,
        IReadOnlySet<string> mayBeLost,
        bool runsQueries = true
    )
    {
        try
        {
            var copy = serializer.Deserialize(new ReadOnlySequence<byte>(payload));
            return new CopyComparison(mayBeLost, runsQueries).FindLoss(value, copy, Members.NameOf(typeof(T)));
        }
        catch (Exception exception)
        {
            return DataLoss.OfReading(typeof(T), exception);
        }
    }

    /// <summary>Whether a type, or a type that its members are declared with, has a member of this name: <c>Member</c> or <c>Type.Member</c>.</summary>
    public static bool HasMember(Type type, string name) => FieldsBelow(type, FrozenSet<string>.Empty).Any(member => member.IsNamed(name));

    /// <summary>Whether a type, or a type that its members are declared with, has data that JSON does not show.</summary>
    public static bool HasHiddenMember(Type type, IReadOnlySet<string> mayBeLost) =>
        FieldsBelow(type, mayBeLost).Any(static member => !member.IsVisible);

    private static IEnumerable<ComparedField> FieldsBelow(Type type, IReadOnlySet<string> skipped)
    {
        // A generic type can contain ever longer instances of itself.
        const int MostTypes = 10_000;
        HashSet<Type> seen = [];
        Queue<Type> open = new([type]);
        while (seen.Count < MostTypes && open.TryDequeue(out var next))
        {
            if (!seen.Add(next))
            {
                continue;
            }

            foreach (
                var member in (Members.IsOfFramework(next) || next.IsEnum ? [] : ComparedField.Of(next)).Where(member =>
                    !member.IsAmong(skipped)
                )
            )
            {
                open.Enqueue(member.Field.FieldType);
                yield return member;
            }

            foreach (var inner in next.GenericTypeArguments.Append(Members.ElementOf(next) ?? next))
            {
                open.Enqueue(inner);
            }
        }
    }
}
