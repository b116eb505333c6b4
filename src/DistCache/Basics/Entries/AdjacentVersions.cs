namespace DistCache.Entries;

/// <summary>Finds the version directly below or above a given version. No other version lies between the two.</summary>
internal static class AdjacentVersions
{
    public static EntryVersion Previous(this EntryVersion version) =>
        version.Origin > 0 ? version with { Origin = version.Origin - 1 } : new(version.Clock - 1, uint.MaxValue);

    public static EntryVersion Next(this EntryVersion version) =>
        version.Origin < uint.MaxValue ? version with { Origin = version.Origin + 1 } : new(version.Clock + 1, 0);
}
