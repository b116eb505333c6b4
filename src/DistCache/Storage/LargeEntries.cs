using System.Buffers;
using DistCache.Entries;
using DistCache.Protocol;

namespace DistCache.Storage;

/// <summary>
/// Entries over half a page. Header, key and value fill a chain of pages one after the other; the last page is committed only as far as it
/// is filled. Until a chain is linked it belongs to the thread that made it, which needs no lock.
/// Entries do not get memory mappings of their own: Linux allows a process 65,530 of them by default, and contiguous addresses would
/// fragment.
/// </summary>
internal static class LargeEntries
{
    /// <summary>
    /// Takes pages until the chain holds <paramref name="totalBytes"/>. False if the pool has no more: free some memory and call again.
    /// </summary>
    public static bool TryExtend(PagePool pool, ref PageChain chain, long totalBytes, int shard, int largeClass)
    {
        var memory = pool.Memory;
        while (chain.Bytes < totalBytes)
        {
            var bytes = (int)Math.Min(memory.Geometry.PageBytes, totalBytes - chain.Bytes);
            var state = chain.Head == 0 ? PageState.LargeHead : PageState.LargeTail;
            if (!pool.TryTakeLarge(bytes, state, shard, out var page))
            {
                return false;
            }

            if (chain.Head == 0)
            {
                memory.Info(page).SizeClass = (byte)largeClass;
                memory.Info(page).ChunkUnits = (ushort)(memory.Geometry.PageBytes >> memory.Geometry.UnitShift);
                memory.Info(page).FirstUnused = memory.Info(page).ChunkUnits;
                memory.Info(page).Live = 1;
                chain.Head = page;
            }
            else
            {
                memory.Info(chain.Tail).Next = page;
            }

            chain.Tail = page;
            chain.Bytes += bytes;
        }

        return true;
    }

    public static void Write(PageMemory memory, int head, in EntryHeader header, in EntryInfo info, ReadOnlySpan<byte> key, in ReadOnlySequence<byte> value)
    {
        var handle = memory.HandleOf(head, 0);
        memory.Header(handle) = header;
        var chunk = memory.Chunk(handle);
        StoredExpiration.Write(chunk, info);
        key.CopyTo(chunk[header.KeyOffset..]);
        var page = head;
        var room = chunk[header.ValueOffset..];
        foreach (var segment in value)
        {
            var rest = segment.Span;
            while (rest.Length > room.Length)
            {
                ValueBufferPool.Copy(rest[..room.Length], room);
                rest = rest[room.Length..];
                page = memory.Info(page).Next;
                room = memory.Page(page);
            }

            ValueBufferPool.Copy(rest, room);
            room = room[rest.Length..];
        }
    }

    /// <summary>Returns the pages to the pool, and returns how many bytes of the budget they took.</summary>
    public static long Free(PagePool pool, int head)
    {
        var bytes = 0L;
        for (var page = head; page != 0;)
        {
            ref var info = ref pool.Memory.Info(page);
            var next = info.Next;
            bytes += info.CommittedBytes;
            pool.Give(page);
            page = next;
        }

        return bytes;
    }

    public static long CommittedBytes(PageMemory memory, int head)
    {
        var bytes = 0L;
        for (var page = head; page != 0; page = memory.Info(page).Next)
        {
            bytes += memory.Info(page).CommittedBytes;
        }

        return bytes;
    }
}

/// <summary>The pages of one large entry.</summary>
internal struct PageChain
{
    public int Head;
    public int Tail;
    public long Bytes;
}
