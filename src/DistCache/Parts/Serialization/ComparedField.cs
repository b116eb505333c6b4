using System.Collections;
using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization;
using Microsoft.Extensions.Logging;

namespace DistCache.Serialization;

/// <summary>A field that holds data, and the names under which the application knows it.</summary>
[UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "A member that the trimmer has removed holds no data.")]
internal sealed class ComparedField
{
    private const string LazyLoader = "Microsoft.EntityFrameworkCore.Infrastructure.ILazyLoader";

    private static readonly ConcurrentDictionary<Type, ComparedField[]> Known = new();

    private readonly string[] _names;
    private readonly Lazy<bool> _isDispensable;

    private ComparedField(Type owner, FieldInfo field)
    {
        var name = Members.NameOf(field);
        Field = field;
        Member = $"{Members.NameOf(owner)}.{name}";
        IsVisible = field.IsPublic
            ? !field.IsDefined(typeof(JsonIgnoreAttribute))
            : Array.Exists(field.DeclaringType!.GetProperties(Members.Declared), property =>
                property.Name == name && property.GetMethod is { IsPublic: true } && !property.IsDefined(typeof(JsonIgnoreAttribute))
            );
        _isDispensable = new(() => IsComparer(field.FieldType) || IsIgnored(owner, name) || (!IsVisible && IsMemoized()));
        _names = [name, field.Name, Member, $"{Members.NameOf(field.DeclaringType!)}.{name}"];
    }

    public FieldInfo Field { get; }

    /// <summary>The qualified name, such as <c>Account.Balance</c>.</summary>
    public string Member { get; }

    /// <summary>Whether the field is written to JSON: the field is public or has a public property, without <c>[JsonIgnore]</c>.</summary>
    public bool IsVisible { get; }

    /// <summary>Whether no data is lost with the field: it has <c>[JsonIgnore]</c>, is memoized, or is a comparer.</summary>
    public bool IsDispensable => _isDispensable.Value;

    private bool IsBesideElements =>
        !Members.IsOfFSharp(Field.DeclaringType!)
        && !Members.IsOfFramework(Field.DeclaringType!)
        && (IsVisible || Members.IsAutomatic(Field))
        && !IsNamed(nameof(ICollection.Count));

    /// <summary>
    /// The fields of a type that hold data. For a collection, these are only the fields that the application has added besides the
    /// elements.
    /// </summary>
    public static ComparedField[] Of(Type type) =>
        Known.GetOrAdd(type, static type =>
            [
                .. Members
                    .FieldsOf(type)
                    .Where(IsData)
                    .Select(field => new ComparedField(type, field))
                    .Where(field => !type.IsAssignableTo(typeof(IEnumerable)) || field.IsBesideElements),
            ]
        );

    /// <summary>Whether the field is indispensable, and has another value than its type's default.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2072", Justification = "A value type needs no constructor.")]
    public bool HasDataIn(object owner) =>
        !IsDispensable
        && Field.GetValue(owner) is { } value
        && !(
            value is ValueType && value.GetType() == Field.FieldType && value.Equals(RuntimeHelpers.GetUninitializedObject(Field.FieldType))
        );

    /// <summary>Whether the field only keeps a result that the object can compute again.</summary>
    public bool IsMemoized()
    {
        var type = Field.DeclaringType!;
        MethodBase[] methods = [.. type.GetMethods(Members.Declared | BindingFlags.Static), .. type.GetConstructors(Members.Declared)];
        var writers = Array.FindAll(methods, method => MethodCode.Fills(method, Field));
        return writers.Length > 0
            && Array.TrueForAll(writers, writer => writer is MethodInfo { IsStatic: false } method && MethodCode.Memoizes(method, Field));
    }

    public bool IsNamed(string name) => _names.Contains(name);

    public bool IsAmong(IReadOnlySet<string> names) => names.Count > 0 && _names.Any(names.Contains);

    /// <summary>
    /// Whether the field holds data. Event handlers, locks and injected services do not: they belong to one object in one process.
    /// </summary>
    public static bool IsData(FieldInfo field) =>
        field.FieldType is { IsPointer: false, Namespace: not "System.Threading", FullName: not LazyLoader } type
        && !type.IsAssignableTo(typeof(ILogger))
        && type != typeof(IServiceProvider)
        && !(type.IsAssignableTo(typeof(Delegate)) && (IsEvent(field) || type.Name.Contains("EventHandler", StringComparison.Ordinal)));

    private static bool IsComparer(Type type) =>
        type == typeof(StringComparer)
        || Members.IsMadeOf(type, typeof(IComparer<>))
        || Members.IsMadeOf(type, typeof(IEqualityComparer<>));

    /// <summary>Whether the field, or each property that returns it, has <c>[JsonIgnore]</c>.</summary>
    [UnconditionalSuppressMessage("Trimming", "IL2070", Justification = "A member that the trimmer has removed holds no data.")]
    private bool IsIgnored(Type owner, string name)
    {
        var properties = Array.FindAll(owner.GetProperties(Members.Declared & ~BindingFlags.DeclaredOnly), property =>
            property.Name == name || MethodCode.Returns(property.GetMethod, Field)
        );
        return HasIgnore(Field) || (properties.Length > 0 && Array.TrueForAll(properties, HasIgnore));

        static bool HasIgnore(MemberInfo member) =>
            member.GetCustomAttribute<JsonIgnoreAttribute>()?.Condition
                is JsonIgnoreCondition.Always
                    or JsonIgnoreCondition.WhenWriting
                    or JsonIgnoreCondition.WhenReading;
    }

    private static bool IsEvent(FieldInfo field) => field.DeclaringType!.GetEvent(field.Name, Members.Declared) is not null;
}
