using System.Globalization;
using System.Reflection;

namespace DistCache.Serialization;

/// <summary>What a getter reads besides its object, so that it can return another value for the same fields.</summary>
/// <param name="HasClock">It reads the time, or a static variable or service that may supply the time.</param>
/// <param name="HasCulture">It reads the culture, or formats a value for it.</param>
internal sealed record OutsideInputs(bool HasClock, bool HasCulture)
{
    public bool HasAny => HasClock || HasCulture;

    public static OutsideInputs Of(MethodInfo? getter)
    {
        var uses = getter is null ? [] : MethodCode.FindUses(getter);
        return new(uses.Any(MayBeClock), uses.Any(UsesCulture));
    }

    private static bool MayBeClock(MemberInfo member) =>
        member switch
        {
            // The compiler keeps lambdas in static fields.
            FieldInfo field => field is { IsStatic: true, IsInitOnly: false } && (field.Name[0] != '<' || Members.IsAutomatic(field)),
            MethodInfo { DeclaringType: { } type } method => type.IsAssignableTo(typeof(Delegate))
                || (
                    Members.IsOfFramework(type)
                        ? type.Name is nameof(TimeProvider) or "Stopwatch" or "AsyncLocal`1" or nameof(Random)
                            || method.Name is "get_Now" or "get_UtcNow" or "get_Today" or "get_TickCount" or "get_TickCount64"
                        : method.IsAbstract && type.IsInterface
                ),
            _ => false,
        };

    private static bool UsesCulture(MemberInfo member) =>
        member is MethodInfo { DeclaringType: { } type } method
        && Members.IsOfFramework(type)
        && (
            type.Name is nameof(CultureInfo) or nameof(TimeZoneInfo) or "ResourceManager"
            || method.Name is "Format" or "AppendFormatted" or "ToUpper" or "ToLower" or "ToLocalTime" or "get_LocalDateTime"
            || (method.Name.StartsWith("To", StringComparison.Ordinal) && method.ReturnType == typeof(string))
        );
}
