using System.Runtime.InteropServices;

namespace DistCache.Entries;

/// <summary>
/// A zeroed array outside the garbage-collected heap, for short work whose size depends on the number of entries. Not thread-safe.
/// </summary>
internal sealed unsafe class NativeArray<T>(int length) : IDisposable
    where T : unmanaged
{
    private void* _start = NativeMemory.AllocZeroed((nuint)length, (nuint)sizeof(T));

    /// <summary>The items. The span must not be used after <see cref="Dispose"/>.</summary>
    public Span<T> Span => _start is null ? throw new ObjectDisposedException(nameof(NativeArray<>)) : new(_start, length);

    public void Dispose()
    {
        NativeMemory.Free(_start);
        _start = null;
    }
}
