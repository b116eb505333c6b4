using DistCache.Protocol;

namespace DistCache.Replication;

/// <summary>
/// The bytes that this node may still write to one owner with a disk tier, and the writes that wait for more, in the order of their calls.
/// The lock of <see cref="BackPressure"/> guards it.
/// </summary>
internal sealed class OwnerRoom
{
    private readonly Queue<RoomClaim> _waiting = [];
    private long _credit;
    private long _lastingBytes;
    private long _admittedBytes;
    private long _endedBytes;

    /// <summary>The owner's reply reflects the writes that had ended before the request. All others may still need their room.</summary>
    private long _endedAtRequest;

    /// <summary>The owner has made room for the first waiting write, but the writes before that one may need the same room.</summary>
    private bool _waitsForEnds;
    private bool _isAsking;

    public void Add(RoomClaim claim)
    {
        _waiting.Enqueue(claim);
        Admit();
    }

    public void End(RoomClaim claim)
    {
        (_endedBytes, _waitsForEnds) = (_endedBytes + claim.Bytes, false);
        Admit();
    }

    /// <summary>
    /// Returns the next request to the owner, if one is due. It is due before the credit is used up, so that writes do not wait for it.
    /// </summary>
    public RoomRequest? TryBeginRequest()
    {
        var isDue = _waiting.Count > 0 ? !_waitsForEnds : _credit < _lastingBytes / 2 && _endedBytes != _endedAtRequest;
        if (_isAsking || !isDue)
        {
            return null;
        }

        (_isAsking, _endedAtRequest) = (true, _endedBytes);
        return new RoomRequest(_waiting.TryPeek(out var first) ? first.Bytes : 0);
    }

    /// <summary>Takes the owner's reply. If there is none, the waiting writes go on, and deal with the fault as they always do.</summary>
    public void EndRequest(RoomRequest request, RoomReply? reply)
    {
        _isAsking = false;
        if (reply is null)
        {
            AdmitAll();
        }
        else if (reply.Bytes > 0)
        {
            // A write that has given up its place may have ended before it is counted as admitted.
            _credit = reply.Bytes - Math.Max(0, _admittedBytes - _endedAtRequest);
            Admit();
            (_credit, _lastingBytes) = (Math.Min(_credit, reply.LastingBytes), reply.LastingBytes);
            _waitsForEnds =
                _endedBytes == _endedAtRequest
                && _admittedBytes > _endedBytes
                && _waiting.TryPeek(out var first)
                && first.Bytes <= request.Bytes;
        }
    }

    public void AdmitAll() => Admit(ignoresCredit: true);

    private void Admit(bool ignoresCredit = false)
    {
        while (_waiting.TryPeek(out var first) && (ignoresCredit || first.Bytes <= _credit || first.HasEnded))
        {
            (_credit, _admittedBytes) = (_credit - first.Bytes, _admittedBytes + first.Bytes);
            _waiting.Dequeue().Admit();
        }
    }
}
