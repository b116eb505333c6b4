namespace DistCache.ClusterTests.Classes;

/// <summary>One generated object: its class, what it is stored in, and the JSON options.</summary>
/// <param name="Seed">The seed from which the case was generated.</param>
/// <param name="Class">The class, with the values of the object.</param>
/// <param name="Wrapper">The type around the object.</param>
/// <param name="Options">The JSON options of the writer and the reader.</param>
/// <param name="IsReadElsewhere">The reader has a later time and another culture than the writer.</param>
internal sealed record ClassCase(int Seed, ClassModel Class, Wrapper Wrapper, JsonChoice Options, bool IsReadElsewhere)
{
    public bool ReadsClockOrCulture =>
        Class
            .Classes.SelectMany(static model => model.Members)
            .Any(static member =>
                member.Kind is MemberKind.LazyFromClock or (>= MemberKind.FallbackToClock and <= MemberKind.CultureOrField)
            );

    /// <summary>The cases that are simpler in one respect.</summary>
    public IEnumerable<ClassCase> Simplify() =>
        Class
            .Simplify()
            .Select(simpler => this with { Class = simpler })
            .Prepend(this with { IsReadElsewhere = false })
            .Prepend(this with { Options = JsonChoice.Default })
            .Prepend(this with { Wrapper = Wrapper.None })
            .Where(simpler => simpler != this);
}

/// <param name="Id">Numbers the class. Classes and members share one sequence of numbers.</param>
/// <param name="Keyword">"class", "record" or "struct".</param>
/// <param name="Construction">Its constructors.</param>
/// <param name="Members">In the order of their declaration.</param>
/// <param name="FirstOwnId">Members with a lower number are declared in a base class.</param>
internal sealed record ClassModel(int Id, string Keyword, Construction Construction, MemberModel[] Members, int FirstOwnId)
{
    public bool HasBase => Members.Any(IsInherited);

    /// <summary>This class and the classes of its members, at every depth.</summary>
    public IEnumerable<ClassModel> Classes => Members.SelectMany(static member => member.Nested?.Classes ?? []).Prepend(this);

    public bool IsInherited(MemberModel member) => member.Id < FirstOwnId;

    public IEnumerable<ClassModel> Simplify() =>
        [
            .. Members.Select(static member => member.Nested).OfType<ClassModel>(),
            .. from member in Members
            where Members.All(other => other.Other != member.Id)
            select this with
            {
                Members = [.. Members.Except([member])],
            },
            this with
            {
                FirstOwnId = 0,
            },
            this with
            {
                Keyword = "class",
            },
            this with
            {
                Keyword = "class",
                Construction = Construction.Public,
            },
            .. from member in Members
            from simpler in member.Simplify()
            where simpler != member
            select this with
            {
                Members = [.. Members.Select(one => one == member ? simpler : one)],
            },
        ];
}

/// <param name="Id">Numbers the member. The object's members get their values in this order.</param>
/// <param name="Kind">Its accessors and fields.</param>
/// <param name="Data">Its type.</param>
/// <param name="Value">The index of its sample value; null if it is never assigned.</param>
internal sealed record MemberModel(int Id, MemberKind Kind, DataKind Data, int? Value)
{
    /// <summary>The index of its initializer's sample value.</summary>
    public int? Initial { get; init; }

    /// <summary>The member that its getter or setter reads, which has a lower number.</summary>
    public int? Other { get; init; }

    /// <summary>It gets its value before the member that it checks, as in an object that is locked after its last change.</summary>
    public bool IsAssignedFirst { get; init; }

    public bool IsParameter { get; init; }

    public string Attribute { get; init; } = "";

    public ClassModel? Nested { get; init; }

    public IEnumerable<MemberModel> Simplify() =>
        [
            this with
            {
                Attribute = "",
            },
            this with
            {
                Initial = null,
            },
            this with
            {
                IsParameter = false,
            },
            this with
            {
                Other = null,
            },
            this with
            {
                Kind = MemberKind.Automatic,
            },
            this with
            {
                Data = MemberSource.FixedDataOf(Kind) ?? DataKind.Number,
                Nested = null,
            },
            .. (Nested?.Simplify() ?? []).Select(simpler => this with { Nested = simpler }),
        ];
}

internal enum Construction
{
    Public,
    Private,
    Parameters,
    PrivateParameters,
    ParametersAndPrivate,
    OtherParameterNames,
    Primary,
}

/// <summary><see cref="MemberSource"/> shows what each kind looks like.</summary>
internal enum MemberKind
{
    Automatic,
    Init,
    PrivateSetter,
    GetOnly,
    PublicField,
    ReadOnlyField,
    PrivateField,
    Backed,
    BackedByOtherName,
    ReadOnlyView,
    FilteredView,
    Scaled,
    Computed,
    Lazy,
    LazyFromMember,
    LazyFromClock,
    Fallback,
    FallbackToMember,
    FallbackToClock,
    FallbackToCulture,
    ClockOnly,
    ClockOrField,
    ClockPlusField,
    Expiring,
    ExpiringWithSetter,
    CultureOnly,
    CultureOrField,
    Throwing,
    ClampingSetter,
    IgnoringSetter,
    ThrowingSetter,
    ThrowingPrivateSetter,
    LockedSetter,
    RelativeSetter,
    CountingSetter,
    LoggingSetter,
    UpdatingSetter,
    DerivingSetter,
}

internal enum DataKind
{
    Number,
    OptionalNumber,
    Text,
    Flag,
    Money,
    Day,
    Time,
    List,
    Array,
    Set,
    Dictionary,
    Nested,
    NestedList,
}

internal enum Wrapper
{
    None,
    List,
    Dictionary,
    Tuple,
    Page,
    Envelope,
    Result,
    BaseClass,
}

internal enum JsonChoice
{
    Default,
    Web,
    OmitNulls,
    OmitDefaults,
    OmitReadOnlyProperties,
    OmitReadOnlyFields,
}
