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

    /// <summary>Fills the destination with the beginning of the value. False if the value is shorter, or on disk.</summary>
    public bool TryCopyStartTo(Span<byte> destination)
    {
        if (Length < destination.Length || (_isStored && _stored.IsOnDisk))
        {
            return false;
        }

        if (_isStored)
        {
            _stored.CopyPartTo(destination, offset: 0);
        }
        else
        {
            _received[..destination.Length].CopyTo(destination);
        }

        return true;
    }

    public byte[] ToArray() => _isStored ? _stored.ToArray() : _received.ToArray();
}
