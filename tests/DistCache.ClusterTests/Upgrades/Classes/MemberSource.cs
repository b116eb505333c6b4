using static DistCache.ClusterTests.Classes.MemberKind;

namespace DistCache.ClusterTests.Classes;

/// <summary>The C# of one member. Each of its fields has the member's number in its name.</summary>
internal sealed class MemberSource(MemberModel member, ClassModel owner)
{
    /// <summary>The sample with this index is the default value of the type.</summary>
    public const int SampleCount = 3;

    public MemberModel Model => member;

    public string Name => $"M{member.Id}";

    public string PropertyType => member.Kind is ReadOnlyView or FilteredView ? "IReadOnlyList<string>" : Type;

    public bool IsParameter => HasState && member.Kind != PrivateField && (member.IsParameter || (IsReadOnly && member.Value is not null));

    public string Argument => Sample(member.Value ?? SampleCount);

    /// <summary>The statement that gives the member its value after construction; null if there is none.</summary>
    public string? Assignment => !HasState || IsParameter || member.Value is null ? null : Assign(Argument);

    /// <summary>The compiler declares the member from the parameter of a record.</summary>
    private bool IsPositional => TakesPrimaryParameter && owner.Keyword == "record" && member is { Kind: Init, Attribute: "" };

    private bool TakesPrimaryParameter => IsParameter && owner.Construction == Construction.Primary && !owner.IsInherited(member);

    private bool HasState => member.Kind is not (Computed or ClockOnly or CultureOnly);

    private bool IsReadOnly => member.Kind is Init or GetOnly or ReadOnlyField;

    private string Field => member.Kind is BackedByOtherName or PrivateField ? $"_data{member.Id}" : $"_m{member.Id}";

    private string Other => member.Other is { } id ? $"Size(M{id})" : "30";

    private string Log => $"Log{member.Id}?.Add(value);";

    private string Type =>
        member.Data switch
        {
            DataKind.Number => "int",
            DataKind.OptionalNumber => "int?",
            DataKind.Text => "string",
            DataKind.Flag => "bool",
            DataKind.Money => "decimal",
            DataKind.Day => "DayOfWeek",
            DataKind.Time => "TimeSpan",
            DataKind.List => "List<string>",
            DataKind.Array => "int[]",
            DataKind.Set => "HashSet<string>",
            DataKind.Dictionary => "Dictionary<string, int>",
            DataKind.Nested => $"C{member.Nested!.Id}",
            _ => $"List<C{member.Nested!.Id}>",
        };

    /// <summary>The type that a kind of member needs; null if it works with every type.</summary>
    public static DataKind? FixedDataOf(MemberKind kind) =>
        kind switch
        {
            ReadOnlyView or FilteredView => DataKind.List,
            FallbackToCulture or CultureOnly or CultureOrField => DataKind.Text,
            Scaled or Computed or LazyFromMember or FallbackToMember or ClampingSetter or RelativeSetter or LoggingSetter =>
                DataKind.Number,
            LazyFromClock or FallbackToClock or ClockOnly or ClockOrField or ClockPlusField or Expiring or ExpiringWithSetter =>
                DataKind.Number,
            _ => null,
        };

    public static bool HasSetterWithCode(MemberKind kind) => kind >= ClampingSetter;

    /// <summary>The statement that stores a parameter of the constructor.</summary>
    public string Store(string parameter) => Assign(Convert(parameter));

    public IEnumerable<string> Declare()
    {
        var initializer =
            TakesPrimaryParameter ? $" = {Convert(Name)}"
            : member.Initial is { } initial ? $" = {Sample(initial)}"
            : "";
        var head = $"{member.Attribute} public {(member.Kind == ReadOnlyField ? "readonly " : "")}{PropertyType} {Name}".TrimStart();
        var mayBeNull = member.Kind is >= Lazy and <= FallbackToCulture && !Type.EndsWith('?');
        var field = $"private {Type}{(mayBeNull ? "?" : "")} {Field}{initializer};";
        return member.Kind switch
        {
            _ when IsPositional => [],
            <= GetOnly => [$"{head} {Body()}{initializer}{(initializer == "" ? "" : ";")}"],
            PublicField or ReadOnlyField => [$"{head}{initializer};"],
            PrivateField => [field],
            CountingSetter => [field, $"{head} {Body()}", $"public int Changes{member.Id} {{ get; private set; }}"],
            LoggingSetter or ExpiringWithSetter => [field, $"{head} {Body()}", $"public List<int> Log{member.Id} {{ get; set; }} = [];"],
            UpdatingSetter => [field, $"public int Total{member.Id} {{ get; set; }}", $"{head} {Body()}"],
            DerivingSetter => [field, $"private int _derived{member.Id};", $"{head} {Body()}"],
            _ => HasState ? [field, $"{head} {Body()}"] : [$"{head} {Body()}"],
        };
    }

    private string Body() =>
        member.Kind switch
        {
            Automatic => "{ get; set; }",
            Init => "{ get; init; }",
            PrivateSetter => "{ get; private set; }",
            GetOnly => "{ get; }",
            Backed or BackedByOtherName => $"=> {Field};",
            ReadOnlyView => $"=> {Field}?.AsReadOnly();",
            FilteredView => $"=> {Field}?.FindAll(one => one != \"a\");",
            Scaled => member.Id % 2 == 0 ? $"=> {Field} * 2;" : $"=> Convert.ToInt32({Field} + 4.9m);",
            Computed => $"=> {Other} + 1;",
            Lazy => $"=> {Field} ??= {Sample(0)};",
            LazyFromMember => $"=> {Field} ??= {Other} + 1;",
            LazyFromClock => $"=> {Field} ??= Clock.Now;",
            Fallback => $"=> {Field} ?? {Sample(0)};",
            FallbackToMember => $"=> {Field} ?? {Other};",
            FallbackToClock => $"=> {Field} ?? Clock.Now;",
            FallbackToCulture => $"=> {Field} ?? CultureInfo.CurrentCulture.NumberFormat.NumberDecimalSeparator;",
            ClockOnly => "=> Clock.Now;",
            ClockOrField => $"=> {Other} > 30 ? {Field} : Clock.Now;",
            ClockPlusField => $"=> {Field} + Clock.Now;",
            Expiring => $"=> {Field} < 40 && Clock.Now > 100 ? -1 : {Field};",
            ExpiringWithSetter => $"{{ get => {Field} < 40 && Clock.Now > 100 ? -1 : {Field}; set {{ {Field} = value; {Log} }} }}",
            CultureOnly => $"=> $\"{{{Other} + 0.5m}}\";",
            CultureOrField => $"=> {Other} > 30 ? {Field} : 1.5m.ToString(\"N2\");",
            Throwing => $"=> {Other} > 0 ? {Field} : throw new InvalidOperationException();",
            ClampingSetter => Setter($"set => {Field} = Math.Min(value, {Other});"),
            IgnoringSetter => Setter($"set {{ if (Size(value) <= {Other}) {Field} = value; }}"),
            ThrowingSetter => Setter($"set => {Field} = Size(value) <= {Other} ? value : throw new ArgumentException();"),
            ThrowingPrivateSetter => Setter($"private set => {Field} = Size(value) <= {Other} ? value : throw new ArgumentException();"),
            LockedSetter => Setter($"set => {Field} = {Other} <= 30 ? value : throw new ArgumentException();"),
            RelativeSetter => $"{{ get => {Field} + {Other}; set => {Field} = value - {Other}; }}",
            CountingSetter => Setter($"set {{ {Field} = value; Changes{member.Id}++; }}"),
            LoggingSetter => Setter($"set {{ {Field} = Math.Min(value, {Other}); {Log} }}"),
            UpdatingSetter => Setter($"set {{ {Field} = value; Total{member.Id} = Size(value) + {Other}; }}"),
            DerivingSetter => Setter($"set {{ {Field} = value; _derived{member.Id} = Size(value) + {Other}; }}"),
            _ => throw new InvalidOperationException($"{member.Kind} has no accessors."),
        };

    private string Setter(string setter) => $"{{ get => {Field}; {setter} }}";

    private string Assign(string value) =>
        HasSetterWithCode(member.Kind) ? $"try {{ {Name} = {value}; }} catch (SystemException) {{ }}"
        : member.Kind <= ReadOnlyField ? $"this.{Name} = {value};"
        : $"{Field} = {value};";

    private string Convert(string parameter) => PropertyType == Type ? parameter : $"{parameter}?.ToList()";

    /// <summary>The samples of a type grow with their index.</summary>
    private string Sample(int index)
    {
        var nested = $"C{member.Nested?.Id}.Make()";
        string[] samples = member.Data switch
        {
            DataKind.Number => ["10", "40", "70"],
            DataKind.OptionalNumber => ["0", "40", "70"],
            DataKind.Text => ["\"\"", "\"tea\"", "\"coffee\""],
            DataKind.Flag => ["false", "true", "true"],
            DataKind.Money => ["9.5m", "40m", "70.25m"],
            DataKind.Day => ["DayOfWeek.Monday", "DayOfWeek.Thursday", "DayOfWeek.Saturday"],
            DataKind.Time => ["TimeSpan.Zero", "TimeSpan.FromDays(40)", "TimeSpan.FromDays(70)"],
            DataKind.List or DataKind.Set => [New(""), New("\"b\""), New("\"c\", \"a\", \"b\"")],
            DataKind.Array => [New(""), New("1"), New("3, 1, 2")],
            DataKind.Dictionary => [New(""), New("[\"b\"] = 1"), New("[\"c\"] = 3, [\"a\"] = 0")],
            DataKind.Nested => [nested, nested, nested],
            _ => [New(""), New(nested), New($"{nested}, {nested}")],
        };
        return index < SampleCount ? samples[index] : $"default({Type})";

        string New(string elements) => elements == "" ? $"new {Type} {{ }}" : $"new {Type} {{ {elements} }}";
    }
}
