namespace DistCache.Storage;

/// <summary>
/// The free pages of one kind of region (for slabs and tables, or for large entries). Idle pages are still committed, released pages are
/// not, and fresh pages were never used.
/// </summary>
internal sealed class FreePages(PageMemory memory)
{
    public PageStack Idle { get; } = new(memory);

    public PageStack Released { get; } = new(memory);

    public int NextFresh { get; set; }

    public int EndOfRegion { get; set; }
}

/// <summary>A stack of free pages, linked through their descriptors.</summary>
internal sealed class PageStack(PageMemory memory)
{
    /// <summary>The page that is taken next; 0 if the stack is empty.</summary>
    public int First { get; private set; }

    public int Count { get; private set; }

    public void Put(int page)
    {
        ref var info = ref memory.Info(page);
        info.SetUse(PageState.Free, 0);
        info.Next = First;
        First = page;
        Count++;
    }

    /// <summary>Takes the first page; 0 if the stack is empty.</summary>
    public int Take()
    {
        var page = First;
        if (page != 0)
        {
            First = memory.Info(page).Next;
            Count--;
        }

        return page;
    }
}
