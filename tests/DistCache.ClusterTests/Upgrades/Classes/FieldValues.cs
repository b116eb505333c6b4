using System.Collections;
using System.Globalization;
using System.Reflection;

namespace DistCache.ClusterTests.Classes;

/// <summary>Lists the fields of an object at every depth. It shares no code with the library's own comparison.</summary>
internal static class FieldValues
{
    private const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    /// <summary>The value of each field, by its path. All getters run first, so that it does not matter who has used a lazy member.</summary>
    public static Dictionary<string, string> Of(object? value)
    {
        Dictionary<string, string> values = [];
        Add(value, "", values);
        return values;
    }

    private static void Add(object? value, string path, Dictionary<string, string> values)
    {
        switch (value)
        {
            case null or IConvertible or TimeSpan:
                values[path] = value is null ? "null" : string.Create(CultureInfo.InvariantCulture, $"'{value}'");
                break;
            case IEnumerable elements:
                values[path] = $"{elements.Cast<object?>().Count()} elements";
                foreach (var (index, element) in elements.Cast<object?>().Index())
                {
                    Add(element, $"{path}/{index}", values);
                }

                break;
            default:
                values[path] = value.GetType().Name;
                RunGetters(value);
                for (var type = value.GetType(); type is not null; type = type.BaseType)
                {
                    Array.ForEach(type.GetFields(Declared), field => Add(field.GetValue(value), $"{path}/{field.Name}", values));
                }

                break;
        }
    }

    private static void RunGetters(object value)
    {
        foreach (var property in value.GetType().GetProperties())
        {
            try
            {
                property.GetValue(value);
            }
            catch (TargetInvocationException)
            {
                // Some generated getters throw. The fields are compared all the same.
            }
        }
    }
}
