using DistCache.Entries;
using DistCache.Membership;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Hosting;

/// <summary>
/// A short hash of each seed, as it is written and by each address that it resolves to. Nodes tell each other these, so that two applications that use
/// one name for their clusters can see whether they were meant to be one. Until the names are resolved there are only the first.
/// </summary>
internal sealed class SeedHashes(IReadOnlyCollection<string> seeds, TimeProvider time)
{
    /// <summary>What a Hello has room for.</summary>
    private const int Maximum = 1_024;

    /// <summary>A DNS server that does not respond must hold up neither a start nor a handshake.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    /// <summary>A peer can make this node look its seeds up, but not more often than this.</summary>
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private volatile ulong[] _current = Hash(seeds);
    private Task? _resolving;
    private long _startedAt;

    public IReadOnlyList<ulong> Current => _current;

    /// <summary>Looks the names up, unless that was done a moment ago. Those who dial the seeds log what cannot be found.</summary>
    public async Task ResolveAsync()
    {
        Task resolving;
        lock (_lock)
        {
            if (_resolving is null || (_resolving.IsCompleted && time.GetElapsedTime(_startedAt) >= Interval))
            {
                (_resolving, _startedAt) = (ResolveOnceAsync(), time.GetTimestamp());
            }

            resolving = _resolving;
        }

        await resolving.WaitAsync(Timeout, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task ResolveOnceAsync()
    {
        var resolved = await CombinedSeedSource
            .Parse(seeds, NullLogger.Instance)
            .ResolveAsync(CancellationToken.None)
            .ConfigureAwait(false);
        _current = Hash([.. seeds, .. resolved.Addresses.Select(static address => address.ToString())]);
    }

    private static ulong[] Hash(IEnumerable<string> texts) =>
        [.. texts.Select(static text => StableHash.Compute(text.ToLowerInvariant()) & uint.MaxValue).Distinct().Take(Maximum)];
}
