using DistCache.Protocol;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>Pooled memory for the values of one batch. Without it, all that a node sends in a deployment would become garbage.</summary>
internal sealed class BatchBuffer(int capacity) : IDisposable
{
    private byte[]? _bytes;
    private int _used;

    /// <summary>The copy is valid until this buffer is disposed. A value that does not fit gets an array of its own.</summary>
    public ReadOnlyMemory<byte> Copy(StoredValue value)
    {
        if (value.Length > capacity - _used)
        {
            return value.ToArray();
        }

        var copy = (_bytes ??= ValueBufferPool.Rent(capacity)).AsMemory(_used, value.Length);
        value.CopyTo(copy.Span);
        _used += copy.Length;
        return copy;
    }

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _bytes, null) is { } bytes)
        {
            ValueBufferPool.Return(bytes);
        }
    }
}
