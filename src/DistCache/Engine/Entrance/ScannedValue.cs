using DistCache.Storage;

namespace DistCache.Engine;

/// <summary>
/// The value of an entry in a scan, in this node's memory or in another node's reply. Nothing is copied until it is asked for.
/// </summary>
internal readonly ref struct ScannedValue
{
    private readonly StoredValue _stored;
    private readonly ReadOnlySpan<byte> _received;
    private readonly bool _isStored;

    public ScannedValue(StoredValue stored)
    {
        _stored = stored;
        _isStored = true;
    }

    public ScannedValue(ReadOnlySpan<byte> received) => _received = received;

    public int Length => _isStored ? _stored.Length : _received.Length;

    public byte[] ToArray() => _isStored ? _stored.ToArray() : _received.ToArray();
}
