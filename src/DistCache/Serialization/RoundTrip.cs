using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Serialization;

/// <summary>What a value loses when it is serialized and read again. It names types and members, never their values.</summary>
/// <param name="Member">The member, as <c>Account.PasswordHash</c>; the name of the type if the value as a whole is lost.</param>
/// <param name="Reason">What happens to it, to follow its name in a sentence.</param>
/// <param name="Remedy">What makes it survive, as whole sentences.</param>
/// <param name="Exception">What the serializer threw; null if it did not throw.</param>
internal sealed record DataLoss(string Member, string Reason, string Remedy, Exception? Exception = null)
{
    private const string OwnSerializer = "or register an IHybridCacheSerializer<T> for the type.";

    public static DataLoss OfValue(string member) => new(
        member, "has another value after serialization", $"Make it a public property without [JsonIgnore], or mark it with [JsonInclude], {OwnSerializer}");

    public static DataLoss OfType(string member, Type written, Type read) => new(
        member,
        $"is a {Members.NameOf(written)} and would be read as a {Members.NameOf(read)}",
        $"Declare it with its own type, or name the derived types with [JsonDerivedType], {OwnSerializer}");

    public static DataLoss OfWriting(Type type, Exception exception) => new(
        Members.NameOf(type),
        "cannot be serialized",
        $"If objects refer to each other, register JsonSerializerOptions with ReferenceHandler.Preserve under the service key typeof(IHybridCacheSerializer<>), {OwnSerializer}",
        exception);

    public static DataLoss OfReading(Type type, Exception exception) => new(
        Members.NameOf(type),
        "cannot be read again after serialization",
        $"Give it and the types of its members a constructor without parameters, which may be private, {OwnSerializer}",
        exception);

    public override string ToString() => $"{Member} {Reason}. {Remedy}";
}

/// <summary>Finds out whether a value survives its serializer, by reading it again and comparing the copy.</summary>
internal static class RoundTrip
{
    /// <summary>The first loss; null if the copy has everything.</summary>
    /// <param name="value">The value.</param>
    /// <param name="payload">What the serializer has made of it.</param>
    /// <param name="serializer">The serializer.</param>
    /// <param name="mayBeLost">The members that do not count, each as <c>Member</c> or <c>Type.Member</c>.</param>
    public static DataLoss? FindLoss<T>(T value, ReadOnlyMemory<byte> payload, IHybridCacheSerializer<T> serializer, IReadOnlySet<string> mayBeLost)
    {
        try
        {
            var copy = serializer.Deserialize(new ReadOnlySequence<byte>(payload));
            return new CopyComparison(mayBeLost).FindLoss(value, copy, Members.NameOf(typeof(T)));
        }
        catch (Exception exception)
        {
            return DataLoss.OfReading(typeof(T), exception);
        }
    }

    /// <summary>Whether a type, or a type that its members are declared with, has a member of this name: <c>Member</c> or <c>Type.Member</c>.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "A member that the trimmer has removed holds no data.")]
    public static bool HasMember(Type type, string name)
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

            var members = Members.IsOfFramework(next) ? [] : ComparedField.Of(next);
            if (Array.Exists(members, member => member.IsNamed(name)))
            {
                return true;
            }

            foreach (var inner in members.Select(static member => member.Field.FieldType).Concat(next.GenericTypeArguments).Append(Members.ElementOf(next) ?? next))
            {
                open.Enqueue(inner);
            }
        }

        return false;
    }
}
