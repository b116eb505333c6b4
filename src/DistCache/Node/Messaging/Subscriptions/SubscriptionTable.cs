using System.Runtime.InteropServices;

namespace DistCache.Messaging;

/// <summary>The subscriptions of one node by name, which is a channel name or a prefix of watched keys. Thread-safe.</summary>
/// <typeparam name="T">What the subscribers receive.</typeparam>
internal sealed class SubscriptionTable<T>
{
    private readonly Lock _lock = new();
    private readonly Dictionary<string, LinkedList<Subscription<T>>> _byName = [];
    private readonly Dictionary<Subscription<T>, LinkedListNode<Subscription<T>>> _places = [];
    private readonly SortedSet<string> _names = new(StringComparer.Ordinal);

    /// <summary>
    /// How many names there are of each length. So a key is looked up once for each length, and not compared with every prefix.
    /// </summary>
    private readonly Dictionary<int, int> _lengths = [];
    private volatile bool _isEmpty = true;

    public bool IsEmpty => _isEmpty;

    public void Add(string name, Subscription<T> subscription)
    {
        lock (_lock)
        {
            ref var named = ref CollectionsMarshal.GetValueRefOrAddDefault(_byName, name, out var isKnown);
            _places.Add(subscription, (named ??= []).AddLast(subscription));
            if (!isKnown)
            {
                _names.Add(name);
                CollectionsMarshal.GetValueRefOrAddDefault(_lengths, name.Length, out _)++;
            }

            _isEmpty = false;
        }
    }

    public void Remove(string name, Subscription<T> subscription)
    {
        lock (_lock)
        {
            if (!_places.Remove(subscription, out var place))
            {
                return;
            }

            var named = place.List!;
            named.Remove(place);
            if (named.Count > 0)
            {
                return;
            }

            _byName.Remove(name);
            _names.Remove(name);
            if (--CollectionsMarshal.GetValueRefOrAddDefault(_lengths, name.Length, out _) == 0)
            {
                _lengths.Remove(name.Length);
            }

            _isEmpty = _byName.Count == 0;
        }
    }

    /// <summary>The subscriptions with exactly this name.</summary>
    public Subscription<T>[] Find(string name)
    {
        lock (_lock)
        {
            return _byName.TryGetValue(name, out var named) ? [.. named] : [];
        }
    }

    /// <summary>The subscriptions whose name is the key or a prefix of it.</summary>
    public IReadOnlyList<Subscription<T>> FindPrefixesOf(string key)
    {
        List<Subscription<T>> found = [];
        lock (_lock)
        {
            var byPrefix = _byName.GetAlternateLookup<ReadOnlySpan<char>>();
            foreach (var length in _lengths.Keys)
            {
                if (length <= key.Length && byPrefix.TryGetValue(key.AsSpan(0, length), out var named))
                {
                    found.AddRange(named);
                }
            }
        }

        return found;
    }

    /// <summary>The subscriptions that may watch a key with this prefix.</summary>
    public Subscription<T>[] FindOverlapping(string prefix)
    {
        var shorter = FindPrefixesOf(prefix);
        lock (_lock)
        {
            var later = string.CompareOrdinal(prefix, _names.Max) < 0 ? _names.GetViewBetween(prefix + '\0', _names.Max) : [];
            return
            [
                .. shorter,
                .. later.TakeWhile(name => name.StartsWith(prefix, StringComparison.Ordinal)).SelectMany(name => _byName[name]),
            ];
        }
    }
}
