using System.CommandLine;
using System.Text.Json;

namespace DistCache.Server.Output;

/// <summary>Prints the result of a command, for a person or for a script.</summary>
internal static class Answer
{
    public static readonly Option<bool> Json = new("--json") { Description = "Prints JSON instead of text." };

    /// <summary>The HTTP port writes the same JSON.</summary>
    public static readonly JsonSerializerOptions Format = new(JsonSerializerDefaults.Web)
    {
        WriteIndented = true,
        RespectNullableAnnotations = true,
        RespectRequiredConstructorParameters = true,
    };

    public static void Print(ParseResult parsed, object result, params IEnumerable<string> lines) =>
        Console.WriteLine(
            parsed.GetValue(Json)
                ? JsonSerializer.Serialize(result, Format)
                : string.Join(Environment.NewLine, lines.Select(PlainText.Escape))
        );
}
