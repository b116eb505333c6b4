using System.Net;

namespace DistCache.Transport;

/// <summary>
/// The incoming connections that have not authenticated themselves, oldest first. If there are too many, an old connection is evicted, not
/// the new one. If an address has more than <see cref="TransportLimits.UnauthenticatedOfAddress"/> connections, the oldest connection of
/// the address with the most is evicted, so that a flood from a few addresses harms only those addresses. Otherwise the oldest connection
/// of all is evicted: a member authenticates itself within milliseconds, while other clients stay until their timeout.
/// </summary>
internal sealed class UnauthenticatedConnectionLimit
{
    private readonly Lock _lock = new();
    private readonly LinkedList<UnauthenticatedConnection> _connections = new();
    private readonly Dictionary<IPAddress, int> _counts = [];
    private int _leaving;

    /// <summary>The number of evicted connections that are still closing.</summary>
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

    /// <summary>Removes a connection that has closed.</summary>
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

    /// <summary>
    /// Removes a connection that has authenticated itself. Returns false if the connection was evicted, or is closed already.
    /// </summary>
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
