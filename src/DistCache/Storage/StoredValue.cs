using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Storage;

/// <summary>A view of a stored value, which may span several pages. It is valid only during the call that provides it.</summary>
internal readonly ref struct StoredValue(PageMemory memory, uint handle)
{
    /// <summary>Null unless the visitor wants it and the value can be evicted.</summary>
    public Recency? Recency { get; init; }

    public int Length => memory.Header(handle).Shape.ValueLength;

    /// <summary>Copies the whole value.</summary>
    /// <param name="destination">A buffer of at least <see cref="Length"/> bytes.</param>
    public void CopyTo(Span<byte> destination)
    {
        var rest = destination[..Length];
        var source = memory.Chunk(handle)[memory.Header(handle).Shape.ValueOffset..];
        for (var page = memory.PageOf(handle); rest.Length > source.Length; source = memory.Page(page))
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
