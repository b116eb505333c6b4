using System.Buffers;
using Microsoft.AspNetCore.Connections;

namespace DistCache.Transport;

/// <summary>
/// Blocks for Kestrel that hold a whole batch. Its own have 4 KiB, and each is a call of the system of its own, to receive it or to send it as a record of TLS:
/// a peer would be woken for a few messages at a time, answer as few, and nothing would travel together any more.
/// </summary>
internal sealed class ServerMemoryPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    public override int MaxBufferSize => TransportLimits.BatchBytes;

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1) => Shared.Rent(Math.Max(minBufferSize, MaxBufferSize));

    protected override void Dispose(bool disposing) { }
}
