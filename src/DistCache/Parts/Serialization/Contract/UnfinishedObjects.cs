using System.Diagnostics.CodeAnalysis;
using System.Reflection;

namespace DistCache.Serialization;

/// <summary>
/// Keeps the values of the objects that this thread is still reading, and completes each object when all its members have been read.
/// Deserialization is synchronous.
/// </summary>
/// <remarks>
/// A field behind a getter with code is written last, because that getter may need later members. A setter that checks such a getter
/// therefore sees it unfilled. That is right for an object that was locked after its last change, and wrong for a number with a limit.
/// So the members are assigned again, in their order, only if a setter's value is missing from the object.
/// </remarks>
[RequiresUnreferencedCode("Reads the private members of the application's types.")]
[RequiresDynamicCode("Creates generic collections of the application's types.")]
internal static class UnfinishedObjects
{
    [ThreadStatic]
    private static List<Waiting>? _waiting;

    public static int WaitingCount => _waiting?.Count ?? 0;

    /// <summary>Forgets the values that a failed read has left behind.</summary>
    public static void KeepWaiting(int count) => _waiting?.RemoveRange(count, _waiting.Count - count);

    public static void Wait(object owner, GuardedMember member, object? value) =>
        (_waiting ??= []).Add(new Waiting(owner, member.Getter, value) { Member = member });

    /// <summary>Wraps a setter, so that <see cref="Finish"/> can run it again.</summary>
    /// <param name="getter">The getter of the same property.</param>
    /// <param name="set">The setter.</param>
    /// <param name="defersFailure">Whether the setter gets its second run after an exception too.</param>
    public static Action<object, object?> Repeatable(GetterCheck getter, Action<object, object?> set, bool defersFailure) =>
        (owner, value) =>
        {
            var waiting = new Waiting(owner, getter, value) { Set = set };
            try
            {
                set(owner, value);
            }
            catch (Exception) when (defersFailure)
            {
                waiting = waiting with { HasFailed = true };
            }

            (_waiting ??= []).Add(waiting);
        };

    /// <summary>Assigns each waiting value that its getter does not return, now that the other members have been read.</summary>
    /// <param name="owner">The object.</param>
    /// <param name="callback">The type's own <c>OnDeserialized</c>.</param>
    /// <param name="fields">The fields of the object.</param>
    /// <param name="mustBeWhole">Whether to throw if a getter shows that data is lost.</param>
    /// <param name="prefersPlain">Whether to throw if a setter drops its value, so that the public constructor gets its turn.</param>
    public static void Finish(object owner, Action<object>? callback, FieldInfo[] fields, bool mustBeWhole, bool prefersPlain)
    {
        var own = _waiting?.FindAll(one => one.Owner == owner) ?? [];
        _waiting?.RemoveAll(one => one.Owner == owner);
        var lost = own.Exists(static one => one.Set is not null) ? FillAndRepeat(owner, own, fields, prefersPlain) : FillFields(own);
        if (mustBeWhole && lost is not null)
        {
            throw new NotSupportedException($"JSON cannot restore {owner.GetType()}.{Members.NameOf(lost.Field)}.");
        }

        if (callback is null)
        {
            return;
        }

        own = Snapshot(own);
        callback(owner);
        own.ForEach(static one => one.Member?.RemoveDuplicates(one.Owner, one.Value));
    }

    private static GuardedMember? FillAndRepeat(object owner, List<Waiting> own, FieldInfo[] fields, bool prefersPlain)
    {
        if (own.Exists(static one => one.HasFailed))
        {
            return Repeat(own);
        }

        var unfilled = Save();
        var lost = FillFields(own);
        var filled = Save();
        var isDropped = HasDroppedValue(own);
        if (isDropped)
        {
            var expected = Snapshot(own);
            var missing = expected.Count(static one => one.IsMissing);
            Restore(unfilled);
            var repeated = TryRepeat(own, out var stillLost) ? Save() : null;
            if (repeated is not null && expected.Count(static one => one.IsMissing) < missing)
            {
                (filled, lost, isDropped) = (repeated, stillLost, HasDroppedValue(expected));
            }
        }

        // The getters may have memoized a result before the object had its parent.
        Restore(filled);
        return prefersPlain && isDropped ? throw new NotSupportedException($"A setter of {owner.GetType()} has dropped its value.") : lost;

        static bool HasDroppedValue(List<Waiting> values) => values.Exists(static one => one.Set is not null && one.IsMissing);

        object?[] Save() => Array.ConvertAll(fields, field => field.GetValue(owner));

        void Restore(object?[] values)
        {
            for (var i = 0; i < fields.Length; i++)
            {
                fields[i].SetValue(owner, values[i]);
            }
        }
    }

    private static bool TryRepeat(List<Waiting> own, out GuardedMember? lost)
    {
        try
        {
            lost = Repeat(own);
            return true;
        }
        catch (Exception)
        {
            lost = null;
            return false;
        }
    }

    /// <summary>The first round serves the setters that read earlier members, and the second those that read later ones.</summary>
    private static GuardedMember? Repeat(List<Waiting> own)
    {
        var (first, second, last) = (Snapshot(own), Snapshot(own), Snapshot(own));
        foreach (var one in first)
        {
            try
            {
                Assign(one);
            }
            catch (Exception)
            {
                // The second round throws if the setter still refuses its value.
            }
        }

        second.ForEach(Assign);
        return FillFields(last);

        static void Assign(Waiting one)
        {
            if (one.Set is null)
            {
                FillFields([one]);
            }
            else if (one.HasFailed ? one.Getter.Shows(one.Owner, one.Value) != true : one.IsMissing)
            {
                one.Set(one.Owner, one.Value);
            }
        }
    }

    private static List<Waiting> Snapshot(List<Waiting> own) =>
        own.ConvertAll(static one => one with { Value = GuardedMember.Snapshot(one.Value) });

    /// <summary>Returns the first member whose data is lost.</summary>
    private static GuardedMember? FillFields(List<Waiting> own)
    {
        // All fields are written before any is checked, because the getters may depend on each other.
        List<(Waiting Waiting, object? Before)> written = [];
        foreach (var one in own)
        {
            if (one.Member is { } member && member.TryFill(one.Owner, one.Value, out var before))
            {
                written.Add((one, before));
            }
        }

        GuardedMember? lost = null;
        foreach (var (one, before) in written)
        {
            if (!one.Member!.KeepOrUndo(one.Owner, one.Value, before))
            {
                lost ??= one.Member;
            }
        }

        return lost;
    }

    /// <summary>A value for the field of a <see cref="Member"/>, or a value that was given to the setter <see cref="Set"/>.</summary>
    private readonly record struct Waiting(object Owner, GetterCheck Getter, object? Value)
    {
        public GuardedMember? Member { get; init; }

        public Action<object, object?>? Set { get; init; }

        public bool HasFailed { get; init; }

        public bool IsMissing => Getter.Lacks(Owner, Value);
    }
}
