using System.Net;

namespace DistCache.Transport;

/// <summary>
/// The connections to the port that have not authenticated themselves, oldest first. If there are too many, an old one is closed and not the new one. If an address has
/// more than <see cref="TransportLimits.UnauthenticatedOfAddress"/>, the oldest of the address with the most is closed, so that a flood from a few addresses harms only
/// those. Otherwise it is the oldest of all: a member authenticates itself within milliseconds, and other clients stay for as long as they may.
/// </summary>
internal sealed class UnauthenticatedConnectionLimit
{
    private readonly Lock _lock = new();
    private readonly LinkedList<UnauthenticatedConnection> _connections = new();
    private readonly Dictionary<IPAddress, int> _counts = [];
    private int _leaving;

    /// <summary>Connections that have to go, and are not closed yet.</summary>
    public int Leaving => Volatile.Read(ref _leaving);

    public void Add(UnauthenticatedConnection connection)
    {
        UnauthenticatedConnection? evicted = null;
        lock (_lock)
        {
            _connections.AddLast(connection.Place);
            _counts[connection.Address] = _counts.GetValueOrDefault(connection.Address) + 1;
            if (_connections.Count > TransportLimits.UnauthenticatedConnections)
            {
                evicted = NextToGoLocked();
                RemoveLocked(evicted);
                evicted.IsEvicted = true;
                _leaving++;
            }
        }

        evicted?.Evict();
    }

    /// <summary>The connection is closed.</summary>
    public void Forget(UnauthenticatedConnection connection)
    {
        lock (_lock)
        {
            if (connection.Place.List is not null)
            {
                RemoveLocked(connection);
            }
            else if (connection.IsEvicted)
            {
                _leaving--;
            }
        }
    }

    /// <summary>It is known now. False if it has to go for another one, or is closed already.</summary>
    public bool TryAccept(UnauthenticatedConnection connection)
    {
        lock (_lock)
        {
            if (connection.IsEvicted || connection.Place.List is null)
            {
                return false;
            }

            RemoveLocked(connection);
            return true;
        }
    }

    private UnauthenticatedConnection NextToGoLocked()
    {
        var (greediest, count) = _counts.MaxBy(static address => address.Value);
        return count > TransportLimits.UnauthenticatedOfAddress
            ? _connections.First(connection => connection.Address.Equals(greediest))
            : _connections.First!.Value;
    }

    private void RemoveLocked(UnauthenticatedConnection connection)
    {
        _connections.Remove(connection.Place);
        if (--_counts[connection.Address] == 0)
        {
            _counts.Remove(connection.Address);
        }
    }
}
