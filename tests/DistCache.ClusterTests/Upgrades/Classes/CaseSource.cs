namespace DistCache.ClusterTests.Classes;

/// <summary>The C# of a <see cref="ClassCase"/>: its classes, and the method <c>Stored.Make</c>, which returns the object.</summary>
internal static class CaseSource
{
    /// <summary>What the cases of one batch share.</summary>
    public const string Shared = """
        global using System;
        global using System.Collections.Generic;
        global using System.Globalization;
        global using System.Linq;
        global using System.Text.Json.Serialization;
        global using static Sizes;

        public static class Clock { [field: ThreadStatic] public static int Now { get; set; } }

        public static class Sizes
        {
            public static int Size(object value) => value switch
            {
                null or false => 0,
                int number => number,
                decimal money => (int)money,
                DayOfWeek day => 10 * (int)day,
                TimeSpan time => time.Days,
                string text => 10 * text.Length,
                System.Collections.IEnumerable elements => 25 * elements.Cast<object>().Count(),
                _ => 50,
            };
        }

        public class Page<T> { public List<T> Items { get; } = []; public int Total { get; set; } }

        public record Envelope<T>(T Content, int Version);

        public class Result<T>
        {
            private readonly T _value;
            private Result(T value) => (_value, IsSuccess) = (value, true);
            public T Value => IsSuccess ? _value : throw new InvalidOperationException();
            public bool IsSuccess { get; }
            public static Result<T> Of(T value) => new(value);
        }
        """;

    public static string Of(ClassCase one)
    {
        var name = $"C{one.Class.Id}";
        var (made, isPolymorphic) = ($"{name}.Make()", one is { Wrapper: Wrapper.BaseClass, Class.HasBase: true });
        var (type, value) = one.Wrapper switch
        {
            Wrapper.List => ($"List<{name}>", $"[{made}, {made}]"),
            Wrapper.Dictionary => ($"Dictionary<int, {name}>", $"new() {{ [7] = {made} }}"),
            Wrapper.Tuple => ($"Tuple<int, {name}>", $"new(7, {made})"),
            Wrapper.Page => ($"Page<{name}>", $"new() {{ Items = {{ {made} }}, Total = 1 }}"),
            Wrapper.Envelope => ($"Envelope<{name}>", $"new({made}, 1)"),
            Wrapper.Result => ($"Result<{name}>", $"Result<{name}>.Of({made})"),
            _ => (isPolymorphic ? $"B{one.Class.Id}" : name, made),
        };
        return string.Join(
            '\n',
            [
                .. isPolymorphic ? [$"[JsonDerivedType(typeof({name}), \"derived\")]"] : Array.Empty<string>(),
                .. one.Class.Classes.SelectMany(Declare),
                $"public static class Stored {{ public static {type} Make() => {value}; }}",
            ]
        );
    }

    private static IEnumerable<string> Declare(ClassModel model)
    {
        MemberSource[] all = [.. model.Members.Select(member => new MemberSource(member, model))];
        var inherited = Array.FindAll(all, member => model.IsInherited(member.Model));
        return [.. model.HasBase ? DeclareBase(model, inherited) : [], .. DeclareOwn(model, all, inherited)];
    }

    private static IEnumerable<string> DeclareBase(ClassModel model, MemberSource[] members)
    {
        var (name, parameters) = ($"B{model.Id}", ParametersOf(members));
        return Block(
            $"public abstract {model.Keyword} {name}",
            [
                .. members.SelectMany(static member => member.Declare()),
                $"protected {name}() {{ }}",
                parameters.Length == 0 ? null : $"protected {name}({Signature(parameters, "m")}) {{ {Stores(parameters, "m")} }}",
                $"protected void FillBase() {{ {Assignments(members)} }}",
            ]
        );
    }

    private static IEnumerable<string> DeclareOwn(ClassModel model, MemberSource[] all, MemberSource[] inherited)
    {
        var (name, parameters, own) = ($"C{model.Id}", ParametersOf(all), all.Except(inherited).ToArray());
        var (withParameters, without, prefix) = model.Construction switch
        {
            Construction.Public => ("private", "public", "m"),
            Construction.Private => ("private", "private", "m"),
            Construction.Parameters => ("public", null, "m"),
            Construction.PrivateParameters => ("private", null, "m"),
            Construction.ParametersAndPrivate => ("public", "private", "m"),
            Construction.OtherParameterNames => ("public", null, "first"),
            _ => (null, null, "M"),
        };
        var baseCall = $"({string.Join(", ", ParametersOf(inherited).Select(member => $"{prefix}{member.Model.Id}"))})";
        var (signature, isPrimary) = ($"({Signature(parameters, prefix)})", model.Construction == Construction.Primary);
        var access = model.Keyword == "struct" && parameters.Length == 0 ? "public" : withParameters;
        var arguments = string.Join(", ", parameters.Select(static member => member.Argument));
        return Block(
            $"public {model.Keyword} {name}{(isPrimary ? signature : "")}"
                + (model.HasBase ? $" : B{model.Id}{(isPrimary ? baseCall : "")}" : ""),
            [
                .. own.SelectMany(static member => member.Declare()),
                without is null ? null : $"{without} {name}() {{ }}",
                isPrimary || (without is not null && parameters.Length == 0)
                    ? null
                    : $"{access} {name}{signature}{(model.HasBase ? $" : base{baseCall}" : "")} {{ {Stores(ParametersOf(own), prefix)} }}",
                $"public static {name} Make() => new {name}({arguments}).Fill();",
                $"private {name} Fill() {{ {(model.HasBase ? "FillBase(); " : "")}{Assignments(own)} return this; }}",
            ]
        );
    }

    private static IEnumerable<string> Block(string head, string?[] lines) =>
        [head, "{", .. lines.OfType<string>().Select(static line => $"    {line}"), "}"];

    private static MemberSource[] ParametersOf(MemberSource[] members) => [.. InOrder(members).Where(static member => member.IsParameter)];

    private static string Signature(MemberSource[] parameters, string prefix) =>
        string.Join(", ", parameters.Select(member => $"{member.PropertyType} {prefix}{member.Model.Id}"));

    private static string Stores(MemberSource[] parameters, string prefix) =>
        string.Join(' ', parameters.Select(member => member.Store($"{prefix}{member.Model.Id}")));

    private static string Assignments(MemberSource[] members) =>
        string.Join(' ', InOrder(members).Select(static member => member.Assignment).OfType<string>());

    private static IEnumerable<MemberSource> InOrder(MemberSource[] members) =>
        members.OrderBy(static member => (!member.Model.IsAssignedFirst, member.Model.Id));
}
