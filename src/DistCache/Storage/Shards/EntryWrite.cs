using System.Buffers;
using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>An entry on its way into a shard, and what has become of it.</summary>
internal ref struct EntryWrite(
    ulong keyHash,
    ReadOnlySpan<byte> key,
    scoped in EntryInfo info,
    scoped in ReadOnlySequence<byte> value,
    scoped in ReplaceCondition condition
)
{
    public readonly ulong KeyHash = keyHash;
    public readonly ReadOnlySpan<byte> Key = key;
    public readonly EntryInfo Info = info;
    public readonly ReadOnlySequence<byte> Value = value;
    public readonly ReplaceCondition Condition = condition;
    public readonly Slot Slot = Slot.Of(key);
    public readonly long TotalBytes = EntryHeader.Bytes + StoredExpiration.BytesOf(info.Expiration) + key.Length + value.Length;

    /// <summary>The first page of a large entry, while its pages belong to the writer; otherwise 0.</summary>
    public int Head;

    /// <summary>The version that is stored; default if there is none.</summary>
    public EntryVersion Held;

    /// <summary>How much longer the stored entry is than the one that it replaced, if any.</summary>
    public long AddedBytes;

    public readonly ApplyOutcome Outcome => Held == Info.Version ? ApplyOutcome.Applied : ApplyOutcome.Older;

    /// <summary>Whether the entry may take the place of an older version.</summary>
    public readonly bool Replaces(EntryVersion held) => held < Info.Version && Condition.Allows(held);

    /// <summary>Writes header, expiration and key. Returns the rest of the chunk, where the value begins.</summary>
    public readonly Span<byte> WriteHead(PageMemory memory, uint handle)
    {
        ref var header = ref memory.Header(handle);
        header = new EntryHeader(Info, Key.Length, (int)Value.Length, Slot);
        var chunk = memory.Chunk(handle);
        StoredExpiration.Write(chunk, Info);
        Key.CopyTo(chunk[header.Shape.KeyOffset..]);
        return chunk[header.Shape.ValueOffset..];
    }
}
