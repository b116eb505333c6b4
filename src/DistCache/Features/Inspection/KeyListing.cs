using DistCache.Caches;
using DistCache.Engine;
using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Inspection;

/// <summary>A part of the matching keys of which one server is the primary.</summary>
/// <param name="Keys">The whole stored keys, in no order.</param>
/// <param name="Next">Where the listing continues; null at its end.</param>
/// <param name="SlotMap">The hash of the server's slot map, or null if the server lacks entries. Parts fit together if it is equal.</param>
internal sealed record ListedKeys(byte[][] Keys, long? Next, ulong? SlotMap);

/// <summary>Lists this server's keys in parts, so that no request takes long or has a large reply, however many keys match.</summary>
internal sealed class KeyListing(NodeEntrance node, TimeProvider time)
{
    /// <summary>With the longest keys, one step finds 2 MiB.</summary>
    private const int StepEntries = 512;

    /// <summary>No further step begins when the keys have this size.</summary>
    private const int PartBytes = 64 << 10;

    public async Task<ListedKeys> ListAsync(KeyPattern pattern, long position)
    {
        var view = node.Topology.Current;
        if (!view.Owners.Any(view.IsSelf))
        {
            return new([], Next: null, view.SlotMapHash);
        }

        var hasImported = await node.Entries.HasImportedAsync(view, view.Self, KeySearch.TimeLimit).ConfigureAwait(false);
        List<byte[]> keys = [];
        List<byte[]> found = [];
        var (bytes, began) = (0, time.GetTimestamp());
        ScanPosition? next = new ScanPosition((ulong)position, IsEnd: false);
        while (next is { IsEnd: false } step && bytes < PartBytes && time.GetElapsedTime(began) < KeySearch.TimeLimit)
        {
            await time.Yield();
            next = await node.Entries.ScanAsync(view, view.Self, step.Position, StepEntries, Visit).ConfigureAwait(false);
            foreach (var key in found)
            {
                if (await SecretEntries.MayListAsync(node.Entries, key).ConfigureAwait(false))
                {
                    keys.Add(key);
                }
            }

            found.Clear();
        }

        var isWhole = hasImported == true && next is not null;
        return new([.. keys], next is { IsEnd: false } rest ? (long)rest.Position : null, isWhole ? view.SlotMapHash : null);

        void Visit(ReadOnlySpan<byte> key, EntryVersion version, ScannedValue value)
        {
            if (pattern.Matches(key) && !KeySearch.IsSession(key, value))
            {
                found.Add(key.ToArray());
                bytes += key.Length;
            }
        }
    }
}
