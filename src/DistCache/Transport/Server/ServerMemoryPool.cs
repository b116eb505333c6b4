using System.Buffers;
using Microsoft.AspNetCore.Connections;

namespace DistCache.Transport;

/// <summary>
/// Gives Kestrel memory blocks that hold a whole batch. Kestrel's own blocks have 4 KiB, and each block takes a system call to receive it
/// or to send it as a TLS record. A peer would then wake up for a few messages at a time and answer as few, which would defeat batching.
/// </summary>
internal sealed class ServerMemoryPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    public override int MaxBufferSize => TransportLimits.BatchBytes;

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1) => Shared.Rent(Math.Max(minBufferSize, MaxBufferSize));

    protected override void Dispose(bool disposing) { }
}
