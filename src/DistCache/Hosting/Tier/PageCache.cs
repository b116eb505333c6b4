using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace DistCache.Hosting;

/// <summary>
/// Reads what Linux has in its page cache, without waiting for the disk. That takes a microsecond or two; handing the read to another
/// thread and back takes ten times as long.
/// </summary>
internal static unsafe partial class PageCache
{
    /// <summary><c>RWF_NOWAIT</c>.</summary>
    private const int NoWait = 8;

    private static bool _isAvailable = OperatingSystem.IsLinux() && Environment.Is64BitProcess;

    /// <summary>Fills the buffer. False if that needs the disk, if the system or file system cannot tell, or after any error.</summary>
    public static bool TryRead(SafeFileHandle file, long offset, Span<byte> buffer)
    {
        try
        {
            fixed (byte* start = buffer)
            {
                var vector = stackalloc nint[] { (nint)start, buffer.Length };
                return _isAvailable && Read(file, vector, 1, offset, NoWait) == buffer.Length;
            }
        }
        catch (Exception exception) when (exception is EntryPointNotFoundException or DllNotFoundException)
        {
            _isAvailable = false;
            return false;
        }
        catch (ObjectDisposedException)
        {
            return false;
        }
    }

    [LibraryImport("libc", EntryPoint = "preadv2")]
    private static partial nint Read(SafeFileHandle file, nint* vectors, int count, long offset, int flags);
}
