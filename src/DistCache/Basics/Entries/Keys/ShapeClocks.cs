namespace DistCache.Entries;

/// <summary>One hybrid clock for each <see cref="KeyShape"/>.</summary>
internal readonly record struct ShapeClocks(ulong Ordinary, ulong EndsWithGuid, ulong Guid, ulong Named)
{
    public ulong Highest => Math.Max(Math.Max(Ordinary, EndsWithGuid), Math.Max(Guid, Named));

    public ulong Of(KeyShape shape) =>
        shape switch
        {
            KeyShape.Ordinary => Ordinary,
            KeyShape.EndsWithGuid => EndsWithGuid,
            KeyShape.Guid => Guid,
            KeyShape.Named => Named,
            _ => throw new ArgumentOutOfRangeException(nameof(shape)),
        };

    public static ShapeClocks From(Func<KeyShape, ulong> clockOf) =>
        new(clockOf(KeyShape.Ordinary), clockOf(KeyShape.EndsWithGuid), clockOf(KeyShape.Guid), clockOf(KeyShape.Named));

    public static ShapeClocks Max(ShapeClocks one, ShapeClocks other) => From(shape => Math.Max(one.Of(shape), other.Of(shape)));
}
