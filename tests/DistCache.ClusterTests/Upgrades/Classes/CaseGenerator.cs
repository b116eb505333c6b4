namespace DistCache.ClusterTests.Classes;

/// <summary>Generates a <see cref="ClassCase"/> from a seed. Classes are small, so that one lossy member seldom hides another.</summary>
internal sealed class CaseGenerator
{
    private const int MostMembers = 5;
    private const int MostDepth = 2;

    private static readonly string[] Attributes =
    [
        "[JsonIgnore]",
        "[JsonInclude]",
        "[JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]",
        "[JsonIgnore(Condition = JsonIgnoreCondition.Never)]",
    ];

    private static readonly MemberKind[] PlainKinds = [.. Enum.GetValues<MemberKind>().Where(static kind => kind <= MemberKind.GetOnly)];

    /// <summary>A getter that needs code to show its field, and a setter that reads such a getter, are where releases have differed.</summary>
    private static readonly MemberKind[] CheckedKinds = [MemberKind.Lazy, MemberKind.Fallback, MemberKind.Throwing, MemberKind.Backed];

    private static readonly MemberKind[] SetterKinds = [.. Enum.GetValues<MemberKind>().Where(MemberSource.HasSetterWithCode)];

    private readonly Random _random;
    private int _lastId;

    private CaseGenerator(int seed) => _random = new Random(seed);

    public static ClassCase Generate(int seed)
    {
        var generator = new CaseGenerator(seed);
        return new(seed, generator.NextClass(depth: 0), generator.Often<Wrapper>(), generator.Often<JsonChoice>(), generator.OneIn(2));
    }

    private ClassModel NextClass(int depth)
    {
        var (id, hasChecks) = (++_lastId, OneIn(4));
        List<MemberModel> members = [];
        for (var count = _random.Next(hasChecks ? 2 : 1, MostMembers + 1 - depth); members.Count < count; )
        {
            var kind =
                hasChecks && members.Count < 2 ? Any(members.Count == 0 ? CheckedKinds : SetterKinds)
                : OneIn(4) ? Any(PlainKinds)
                : Any(Enum.GetValues<MemberKind>());
            members.Add(NextMember(kind, [.. members.Where(static other => other.Kind != MemberKind.PrivateField)], depth));
        }

        var keyword = Any(["class", "class", "class", "class", "record", "record", "struct"]);
        var firstOwnId = keyword != "struct" && OneIn(4) ? Any([.. members]).Id : 0;
        var construction =
            keyword == "struct" ? Any([Construction.Public, Construction.Parameters, Construction.PrivateParameters])
            : keyword == "record" && OneIn(2) ? Construction.Primary
            : Any(Enum.GetValues<Construction>());
        return new(id, keyword, construction, OneIn(2) ? [.. members] : [.. members.OrderBy(_ => _random.Next())], firstOwnId);
    }

    private MemberModel NextMember(MemberKind kind, MemberModel[] earlier, int depth)
    {
        var data = MemberSource.FixedDataOf(kind)
            ?? (OneIn(3) ? DataKind.Number : Any([.. Enum.GetValues<DataKind>().Where(one => depth < MostDepth || one < DataKind.Nested)]));
        return new(++_lastId, kind, data, OneIn(4) ? null : _random.Next(MemberSource.SampleCount + 1))
        {
            Initial = OneIn(4) ? _random.Next(MemberSource.SampleCount) : null,
            Other = earlier.Length > 0 ? Any(earlier).Id : null,
            IsAssignedFirst = MemberSource.HasSetterWithCode(kind) && (kind == MemberKind.LockedSetter || OneIn(6)),
            IsParameter = OneIn(2),
            Attribute = OneIn(10) ? Any(Attributes) : "",
            Nested = data >= DataKind.Nested ? NextClass(depth + 1) : null,
        };
    }

    private bool OneIn(int count) => _random.Next(count) == 0;

    private T Any<T>(T[] choices) => choices[_random.Next(choices.Length)];

    /// <summary>The first member of the enum in half of the cases.</summary>
    private T Often<T>()
        where T : struct, Enum => OneIn(2) ? default : Any(Enum.GetValues<T>()[1..]);
}
