using System.Text.Json;

namespace DistCache.Serialization;

/// <summary>A serializer that knows the shape of its type. Only the cache's own JSON serializer does.</summary>
internal interface IShapedSerializer
{
    /// <summary>Null if the type has nothing that a deployment could change.</summary>
    TypeShape? Shape { get; }
}

/// <summary>Whether a stored value was written for the reader's shape of its type.</summary>
internal enum ShapeFit
{
    Same,

    /// <summary>The value has no stamp, and lacks a member that its writer has either omitted or not known.</summary>
    Uncertain,

    Other,
}

/// <summary>The shape of a cached type: its JSON members and enum members, at every depth.</summary>
/// <param name="Root">The shape of the outermost value.</param>
/// <param name="Hash">Identifies the shape in a <see cref="StampedJson"/>; never 0.</param>
/// <param name="IsAmbiguous">The JSON alone does not show the shape, because the type has enums or members that may be omitted.</param>
/// <param name="MaxDepth">The serializer's limit of nesting.</param>
internal sealed record TypeShape(ValueShape Root, ulong Hash, bool IsAmbiguous, int MaxDepth)
{
    public static TypeShape? Of(object serializer) => (serializer as IShapedSerializer)?.Shape;

    /// <summary>
    /// Judges a value by its stamp, or else by its members. Malformed JSON and members of the wrong kind count as the same shape, so that
    /// the serializer gets to report them.
    /// </summary>
    public ShapeFit Judge(in StampedJson value)
    {
        if (value.Hash != 0)
        {
            return value.Hash == Hash ? ShapeFit.Same : ShapeFit.Other;
        }

        using var document = TryParse(value.Json);
        return document is null ? ShapeFit.Same : Judge(document.RootElement, Root);
    }

    public JsonDocument Parse(ReadOnlyMemory<byte> json) => JsonDocument.Parse(json, new JsonDocumentOptions { MaxDepth = MaxDepth });

    public JsonDocument? TryParse(ReadOnlyMemory<byte> json)
    {
        try
        {
            return Parse(json);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private static ShapeFit Judge(JsonElement value, ValueShape declared)
    {
        if (declared.Resolve(value) is not { } shape)
        {
            return ShapeFit.Other;
        }

        if (shape.Element is not { } element)
        {
            var hasMembers = shape.Members is not null && value.ValueKind == JsonValueKind.Object && !ValueShape.IsReference(value);
            return hasMembers ? JudgeMembers(value, declared, shape) : ShapeFit.Same;
        }

        var fit = ShapeFit.Same;
        foreach (var one in shape.ElementsOf(value))
        {
            fit = Worse(fit, Judge(one, element));
        }

        return fit;
    }

    private static ShapeFit JudgeMembers(JsonElement value, ValueShape declared, ValueShape shape)
    {
        var (members, fit, found, foundAlwaysWritten) = (shape.Members!, ShapeFit.Same, 0, 0);
        foreach (var property in value.EnumerateObject())
        {
            if (members.TryGetValue(property.Name, out var member))
            {
                fit = Worse(fit, Judge(property.Value, member.Shape));
                found++;
                foundAlwaysWritten += member.MayBeOmitted ? 0 : 1;
            }
            else if (!shape.HasExtensionData && !declared.IsMetadata(property.Name))
            {
                return ShapeFit.Other;
            }
        }

        return found >= members.Count ? fit
            : foundAlwaysWritten < members.Values.Count(static member => !member.MayBeOmitted) ? ShapeFit.Other
            : Worse(fit, ShapeFit.Uncertain);
    }

    private static ShapeFit Worse(ShapeFit first, ShapeFit second) => first > second ? first : second;
}
