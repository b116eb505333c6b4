using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Storage;

/// <summary>A view of a stored value, which may span several pages. It is valid only during the call that provides it.</summary>
internal readonly ref struct StoredValue(PageMemory memory, uint handle)
{
    /// <summary>Null unless the visitor wants it and the value can be evicted.</summary>
    public Recency? Recency { get; init; }

    /// <summary>Null unless the visitor wants it.</summary>
    public EntryAge? Age { get; init; }

    /// <summary>The value cannot be copied from here. Pass the key to <see cref="EntryLoading.LoadEachAsync"/> after the scan.</summary>
    public bool IsOnDisk => memory.Header(handle).Shape.IsOnDisk;

    public int Length => IsOnDisk ? DiskPointer.Of(memory, handle).Length : memory.Header(handle).Shape.ValueLength;

    /// <summary>Copies the whole value.</summary>
    /// <param name="destination">A buffer of at least <see cref="Length"/> bytes.</param>
    public void CopyTo(Span<byte> destination) => CopyPartTo(destination[..Length], offset: 0);

    /// <summary>Fills the destination with the value's bytes from the offset on.</summary>
    public void CopyPartTo(Span<byte> destination, int offset)
    {
        if (IsOnDisk)
        {
            throw new InvalidOperationException("The value is on disk.");
        }

        var rest = destination;
        var source = memory.Chunk(handle)[memory.Header(handle).Shape.ValueOffset..];
        var page = memory.PageOf(handle);
        for (; offset > source.Length; source = memory.Page(page))
        {
            offset -= source.Length;
            page = memory.Info(page).Next;
        }

        for (source = source[offset..]; rest.Length > source.Length; source = memory.Page(page))
        {
            ValueBufferPool.Copy(source, rest);
            rest = rest[source.Length..];
            page = memory.Info(page).Next;
        }

        ValueBufferPool.Copy(source[..rest.Length], rest);
    }

    public byte[] ToArray()
    {
        var array = GC.AllocateUninitializedArray<byte>(Length);
        CopyTo(array);
        return array;
    }
}
