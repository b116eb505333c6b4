using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Hybrid;

/// <summary>Tracks which factories the current code runs inside, so that no factory waits for itself.</summary>
internal sealed class FactoryRun : IDisposable
{
    private static readonly AsyncLocal<FactoryRun?> Innermost = new();

    private readonly Flight _flight;
    private readonly FactoryRun? _outer;
    private volatile bool _isOver;

    private FactoryRun(Flight flight, FactoryRun? outer) => (_flight, _outer) = (flight, outer);

    /// <summary>The current code was called by a factory.</summary>
    public static bool IsInside => Innermost.Value is { _isOver: false };

    /// <summary>The flight whose factory has called the current code.</summary>
    public static Flight? Current => Innermost.Value is { _isOver: false } run ? run._flight : null;

    /// <summary>Marks all code that the calling method runs from now on as inside this flight's factory.</summary>
    public static FactoryRun Begin(Flight flight) => Innermost.Value = new FactoryRun(flight, Innermost.Value);

    /// <summary>The current code was called by a factory of this key and these flags, directly or through others.</summary>
    public static bool IsInsideOf(CacheScope scope, string key, HybridCacheEntryFlags flags)
    {
        for (var run = Innermost.Value; run is not null; run = run._outer)
        {
            if (run._flight.Scope == scope && run._flight.Key == key && run._flight.Flags == flags && !run._isOver)
            {
                return true;
            }
        }

        return false;
    }

    public void Dispose() => _isOver = true;
}
