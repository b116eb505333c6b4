using DistCache.Protocol;
using DistCache.Storage;

namespace DistCache.Replication;

/// <summary>Makes the whole values of one commit from their patches. The values are valid until this object is disposed.</summary>
internal sealed class ExpandedValues(EntryStore store) : IDisposable
{
    private readonly List<byte[]> _buffers = [];

    /// <summary>The value with its bytes; null if this node lacks the base of its patch.</summary>
    public CommitValue? Expand(ReadOnlyMemory<byte> key, CommitValue value)
    {
        if (value.Patch is null || !value.Bytes.IsEmpty)
        {
            return value;
        }

        if (PatchReceiver.Expand(store, key.Span, value.Patch, value.Length, out _) is not { } buffer)
        {
            return null;
        }

        _buffers.Add(buffer);
        return value with { Bytes = buffer.AsMemory(0, value.Length) };
    }

    public void Dispose() => _buffers.ForEach(ValueBufferPool.Return);
}
