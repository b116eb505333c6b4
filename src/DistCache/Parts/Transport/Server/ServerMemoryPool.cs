using System.Buffers;

namespace DistCache.Transport;

/// <summary>
/// Gives Kestrel's TLS and HTTP/2 memory blocks that hold a whole batch. Kestrel's own blocks have 4 KiB, and each block becomes a TLS
/// record with a system call of its own.
/// </summary>
internal sealed class ServerMemoryPool : MemoryPool<byte>
{
    public static ServerMemoryPool Instance { get; } = new();

    public override int MaxBufferSize => TransportLimits.BatchBytes;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1) => Shared.Rent(Math.Max(minBufferSize, MaxBufferSize));

    protected override void Dispose(bool disposing) { }
}
