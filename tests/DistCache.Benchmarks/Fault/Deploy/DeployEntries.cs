using System.Security.Cryptography;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Benchmarks.Fault.Deploy;

/// <summary>
/// Numbered entries with a sliding expiration, as sessions have. A value is the entry's number (4 bytes), its version (4 bytes), and
/// random bytes. The fill writes version 0.
/// </summary>
internal sealed class DeployEntries(IDistributedCache cache, int valueBytes)
{
    public const int HeaderBytes = 2 * sizeof(int);

    private static readonly DistributedCacheEntryOptions Sliding = new() { SlidingExpiration = TimeSpan.FromHours(1) };

    private readonly byte[] _filling = RandomNumberGenerator.GetBytes(valueBytes);

    public static string KeyOf(int number) => $"entry:{number:D8}";

    public Task WriteAsync(int number, int version)
    {
        var value = _filling.AsSpan().ToArray();
        BitConverter.TryWriteBytes(value, number);
        BitConverter.TryWriteBytes(value.AsSpan(sizeof(int)), version);
        return cache.SetAsync(KeyOf(number), value, Sliding);
    }

    /// <summary>Null if the entry is missing, or if its value has a wrong length or number.</summary>
    public async Task<int?> ReadVersionAsync(int number) =>
        await cache.GetAsync(KeyOf(number)) is { } value && value.Length == _filling.Length && BitConverter.ToInt32(value) == number
            ? BitConverter.ToInt32(value, sizeof(int))
            : null;
}
