using DistCache.Entries;

namespace DistCache.Replication;

/// <summary>
/// Remembers what became of plain writes that met a change of the same key. A plain write goes to all owners at once, so a replica may have it before the primary,
/// which leads the change. Either side of the race is right, but both nodes must take the same one:
/// <list type="bullet">
/// <item>The primary has refused the write first. Its writer will write again, so the change may replace the copy at the replica.</item>
/// <item>The change was made again on top of the write first. When the write reaches the primary, it counts as stored. Otherwise its writer would write again, and
/// undo the change.</item>
/// </list>
/// </summary>
internal sealed class OvertakenWrites
{
    private readonly RecentVersions<bool> _wasIncluded = new();

    /// <summary>A change includes this version. False if it was refused before.</summary>
    public bool TryInclude(EntryVersion version) => _wasIncluded.GetOrAdd(version, true);

    /// <summary>The primary has a higher version than this one. False if a change includes it.</summary>
    public bool TryRefuse(EntryVersion version) => !_wasIncluded.GetOrAdd(version, false);
}
