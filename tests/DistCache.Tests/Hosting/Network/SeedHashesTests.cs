using DistCache.Hosting;

namespace DistCache.Tests.Hosting;

/// <summary>Two lists have something in common if they name one address in any way.</summary>
internal sealed class SeedHashesTests
{
    [TestCase("localhost:7600", "127.0.0.1:7600", ExpectedResult = true)]
    [TestCase("127.0.0.1:7600-7609", "127.0.0.1:7605", ExpectedResult = true)]
    [TestCase(
        "Cache.invalid:7600",
        "cache.invalid:7600",
        ExpectedResult = true,
        Description = "as written, whether or not there is such a name"
    )]
    [TestCase("127.0.0.1:7600", "127.0.0.1:7601", ExpectedResult = false)]
    [TestCase("127.0.0.1:7600", "127.0.0.2:7600", ExpectedResult = false)]
    public async Task<bool> Lists_WithOneAddressInCommon_HaveAHashInCommon(string one, string other) =>
        (await HashAsync(one)).Intersect(await HashAsync(other)).Any();

    private static async Task<IEnumerable<ulong>> HashAsync(string seed)
    {
        var hashes = new SeedHashes([seed], TimeProvider.System);

        // A name that is not local is not looked up: a test asks no DNS server.
        await (seed.Contains(".invalid", StringComparison.Ordinal) ? Task.CompletedTask : hashes.ResolveAsync());
        return hashes.Current;
    }
}
