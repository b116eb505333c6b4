using System.Buffers;
using System.Globalization;
using System.Text.Json;

namespace DistCache.Serialization;

/// <summary>
/// What a build with another shape needs to know about one value, and cannot see in its JSON. The notes are a JSON object whose names are
/// paths. An enum that is written as a number has its name there, and an omitted member has null. A dictionary's values are numbered.
/// <code>
/// {"/Lines/0/Status":"Paid","/Comment":null}
/// </code>
/// </summary>
internal static class ValueNotes
{
    public static ReadOnlyMemory<byte> Write(ReadOnlyMemory<byte> json, TypeShape shape)
    {
        if (!shape.IsAmbiguous)
        {
            return default;
        }

        var bytes = new ArrayBufferWriter<byte>();
        using var document = shape.Parse(json);
        using var notes = new Utf8JsonWriter(bytes);
        notes.WriteStartObject();
        Write(document.RootElement, shape.Root, path: "", notes);
        notes.WriteEndObject();
        notes.Flush();
        return bytes.WrittenMemory;
    }

    public static Dictionary<string, string?> Read(ReadOnlyMemory<byte> notes)
    {
        if (notes.IsEmpty)
        {
            return [];
        }

        using var document = JsonDocument.Parse(notes);
        return document.RootElement.EnumerateObject().ToDictionary(static note => note.Name, static note => note.Value.GetString());
    }

    /// <summary>The number of an enum member or of a list of flags, as JSON; null if the enum lacks such a name.</summary>
    public static string? NumberOf(Type type, string name) =>
        Enum.TryParse(type, name, out var value)
            ? Convert.ToDecimal(value, CultureInfo.InvariantCulture).ToString(CultureInfo.InvariantCulture)
            : null;

    private static void Write(JsonElement value, ValueShape declared, string path, Utf8JsonWriter notes)
    {
        var shape = declared.Resolve(value) ?? declared;
        if (shape.EnumType is { } type && value.ValueKind == JsonValueKind.Number && Enum.TryParse(type, value.GetRawText(), out var name))
        {
            notes.WriteString(path, name.ToString());
        }
        else if (shape.Element is { } element)
        {
            foreach (var (index, one) in shape.ElementsOf(value).Index())
            {
                Write(one, element, $"{path}/{index}", notes);
            }
        }
        else if (shape.Members is { } members && value.ValueKind == JsonValueKind.Object && !ValueShape.IsReference(value))
        {
            foreach (var (key, member) in members)
            {
                if (value.TryGetProperty(key, out var present))
                {
                    Write(present, member.Shape, ValueShape.PathOf(path, key), notes);
                }
                else
                {
                    // An omitted enum is 0, and another build may give 0 another name.
                    var zero = member is { IsNullable: false, Shape.EnumType: { } omitted } ? Enum.ToObject(omitted, 0).ToString() : null;
                    notes.WriteString(ValueShape.PathOf(path, key), zero);
                }
            }
        }
    }
}
