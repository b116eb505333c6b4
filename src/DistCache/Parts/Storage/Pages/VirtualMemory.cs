using System.ComponentModel;
using System.Runtime.InteropServices;

namespace DistCache.Storage;

/// <summary>
/// Allocates memory directly from the operating system. Reserved memory costs address space only. If the system is out of memory, a method
/// reports that in its result; any other failure throws.
/// </summary>
/// <remarks>
/// Linux commits a page at its first write, once the addresses are open, and releases it with MADV_DONTNEED. Addresses that are not open do
/// not count as committed memory, even with strict overcommit (overcommit_memory = 2). Blocks of 2 MiB can be requested as huge pages. That
/// advice is withdrawn as soon as the pages exist: otherwise the kernel would refill the holes that <see cref="Decommit"/> makes, and the
/// resident set would grow unnoticed.
/// macOS releases pages by mapping new ones over them, Windows by MEM_DECOMMIT.
/// The Windows calls follow the documentation and have not been run: reservations round up to 64 KiB; committing committed memory changes
/// nothing; MEM_DECOMMIT accepts any mix of pages; MEM_RELEASE needs the first address and size 0; MEM_RESET would keep the commit charge.
/// </remarks>
internal static unsafe partial class VirtualMemory
{
    /// <summary>The size, and alignment, of a huge page.</summary>
    public const int HugeBlockBytes = 2 << 20;

    private const int ProtectionNone = 0x0;
    private const int ProtectionReadWrite = 0x3;
    private const int MapPrivate = 0x02;
    private const int MapFixed = 0x10;
    private const int AdviseDontNeed = 4;
    private const int AdviseHugePage = 14;
    private const int AdviseNoHugePage = 15;
    private const uint MemCommit = 0x1000;
    private const uint MemReserve = 0x2000;
    private const uint MemDecommit = 0x4000;
    private const uint MemRelease = 0x8000;
    private const uint PageReadWrite = 0x04;

    /// <summary>The unit in which memory is committed.</summary>
    public static int GranuleBytes => Environment.SystemPageSize;

    /// <summary>
    /// Whether huge blocks can be used. They need Linux with pages of 4 KiB: with larger pages, a huge page is larger than
    /// <see cref="HugeBlockBytes"/>, up to 512 MiB.
    /// </summary>
    public static bool HasHugeBlocks => OperatingSystem.IsLinux() && GranuleBytes == 4 << 10;

    /// <summary>
    /// Whether released memory, also while it is being released, can be read (as zeros). On Windows such a read faults. On macOS it is not
    /// known whether mapping over a range leaves a gap for a moment.
    /// </summary>
    public static bool CanReadReleased { get; } = OperatingSystem.IsLinux();

    private static int MapAnonymous => OperatingSystem.IsLinux() ? 0x20 : 0x1000;

    private static int MapNoReserve => OperatingSystem.IsLinux() ? 0x4000 : 0x40;

    /// <summary>Reserves <paramref name="bytes"/> of address space without committing any of it; 0 if the system has none.</summary>
    public static nint Reserve(nuint bytes)
    {
        if (OperatingSystem.IsWindows())
        {
            return VirtualAlloc(0, bytes, MemReserve, PageReadWrite);
        }

        var address = Map(0, bytes, ProtectionNone, MapPrivate | MapAnonymous | MapNoReserve, -1, 0);
        if (address == -1)
        {
            return 0;
        }

        if (OperatingSystem.IsLinux())
        {
            // Fails if the kernel does not support huge pages; then the advice is not needed.
            _ = Advise(address, bytes, AdviseNoHugePage);
        }

        return address;
    }

    /// <summary>
    /// Opens reserved addresses: from now on they can be read, as zeros, and committed. False if the system has no more memory.
    /// </summary>
    public static bool TryOpen(nint address, nuint bytes) =>
        OperatingSystem.IsWindows() || Protect(address, bytes, ProtectionReadWrite) == 0;

    /// <summary>Commits opened memory, so that it can be written; false if the system has no more.</summary>
    public static bool TryCommit(nint address, nuint bytes) =>
        !OperatingSystem.IsWindows() || VirtualAlloc(address, bytes, MemCommit, PageReadWrite) != 0;

    /// <summary>Commits blocks of <see cref="HugeBlockBytes"/>, as huge pages if the system has any to spare.</summary>
    /// <remarks>
    /// The advice covers only the blocks that are committed now. If it covered a whole region, the first write to any page there would add
    /// 2 MiB of memory that the budget does not count.
    /// </remarks>
    public static void CommitHugeBlocks(nint address, nuint bytes)
    {
        if (Advise(address, bytes, AdviseHugePage) != 0)
        {
            return;
        }

        for (nuint offset = 0; offset < bytes; offset += HugeBlockBytes)
        {
            ((byte*)address)[offset] = 0;
        }

        _ = Advise(address, bytes, AdviseNoHugePage);
    }

    /// <summary>Releases the memory and keeps the addresses.</summary>
    public static void Decommit(nint address, nuint bytes)
    {
        var done =
            OperatingSystem.IsWindows() ? VirtualFree(address, bytes, MemDecommit) != 0
            : OperatingSystem.IsLinux() ? Advise(address, bytes, AdviseDontNeed) == 0
            : Map(address, bytes, ProtectionReadWrite, MapPrivate | MapAnonymous | MapNoReserve | MapFixed, -1, 0) == address;
        if (!done)
        {
            throw new Win32Exception(Marshal.GetLastPInvokeError(), $"The operating system did not take back {bytes} bytes of memory.");
        }
    }

    public static bool Release(nint address, nuint bytes) =>
        OperatingSystem.IsWindows() ? VirtualFree(address, 0, MemRelease) != 0 : Unmap(address, bytes) == 0;

    [LibraryImport("libc", EntryPoint = "mmap", SetLastError = true)]
    private static partial nint Map(nint address, nuint length, int protection, int flags, int file, nint offset);

    [LibraryImport("libc", EntryPoint = "munmap", SetLastError = true)]
    private static partial int Unmap(nint address, nuint length);

    [LibraryImport("libc", EntryPoint = "mprotect", SetLastError = true)]
    private static partial int Protect(nint address, nuint length, int protection);

    [LibraryImport("libc", EntryPoint = "madvise", SetLastError = true)]
    private static partial int Advise(nint address, nuint length, int advice);

    [LibraryImport("kernel32", SetLastError = true)]
    private static partial nint VirtualAlloc(nint address, nuint size, uint type, uint protection);

    [LibraryImport("kernel32", SetLastError = true)]
    private static partial int VirtualFree(nint address, nuint size, uint type);
}
