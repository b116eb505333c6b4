using System.Collections;
using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json.Serialization;
using Microsoft.Extensions.Logging;

namespace DistCache.Serialization;

/// <summary>A field that holds data, and the names under which the application knows it.</summary>
[UnconditionalSuppressMessage("Trimming", "IL2075", Justification = "A member that the trimmer has removed holds no data.")]
internal sealed class ComparedField
{
    private static readonly ConcurrentDictionary<Type, ComparedField[]> Known = new();

    private readonly string[] _names;

    private ComparedField(Type owner, FieldInfo field)
    {
        var name = Members.NameOf(field);
        Field = field;
        Member = $"{Members.NameOf(owner)}.{name}";
        IsVisible = field.IsPublic
            ? !field.IsDefined(typeof(JsonIgnoreAttribute))
            : Array.Exists(field.DeclaringType!.GetProperties(Members.Declared), property =>
                property.Name == name && property.GetMethod is { IsPublic: true } && !property.IsDefined(typeof(JsonIgnoreAttribute)));
        _names = [name, field.Name, Member, $"{Members.NameOf(field.DeclaringType!)}.{name}"];
    }

    public FieldInfo Field { get; }

    /// <summary>As <c>Account.Balance</c>.</summary>
    public string Member { get; }

    /// <summary>JSON shows it: it is public, or has a public property, without <c>[JsonIgnore]</c>.</summary>
    public bool IsVisible { get; }

    /// <summary>The fields of a type that hold data. Of a collection only the automatic properties count, beside its elements.</summary>
    public static ComparedField[] Of(Type type) => Known.GetOrAdd(type, static type =>
    [
        .. Members.FieldsOf(type)
            .Where(field => IsData(field.FieldType)
                && (!type.IsAssignableTo(typeof(IEnumerable)) || (Members.IsAutomatic(field) && !Members.IsOfFramework(field.DeclaringType!))))
            .Select(field => new ComparedField(type, field)),
    ]);

    public bool IsNamed(string name) => _names.Contains(name);

    public bool IsAmong(IReadOnlySet<string> names) => names.Count > 0 && _names.Any(names.Contains);

    /// <summary>Event handlers, locks, lazily computed values and injected services belong to one object in one process.</summary>
    public static bool IsData(Type type) =>
        !type.IsPointer
        && !type.IsAssignableTo(typeof(Delegate))
        && !type.IsAssignableTo(typeof(ILogger))
        && type != typeof(IServiceProvider)
        && type.Namespace != "System.Threading"
        && !Members.IsMadeOf(type, typeof(Lazy<>))
        && type.FullName != "Microsoft.EntityFrameworkCore.Infrastructure.ILazyLoader";
}
