using System.Threading.RateLimiting;
using Medallion.Threading.Redis;
using RedisRateLimiting;
using RedLockNet.SERedis;
using StackExchange.Redis;

namespace DistCache.Redis.Tests;

/// <summary>The .NET libraries that need scripts.</summary>
[TestFixture(false)]
[TestFixture(true)]
[Category("Processes")]
[NonParallelizable]
internal sealed class LockAndLimitTests(bool isSingleServer) : LibraryFixture(isSingleServer)
{
    private const int Permits = 5;

    [Test]
    public async Task DistributedLock_Lock_ExcludesExtendsAndReleases()
    {
        var other = new RedisDistributedLock("lock", Second.GetDatabase());
        var own = new RedisDistributedLock("lock", First.GetDatabase(), static options =>
            options.Expiry(Hour).ExtensionCadence(TimeSpan.FromMilliseconds(100))
        );

        await using (await own.AcquireAsync(Wait.DefaultTimeout))
        {
            Assert.That(await other.TryAcquireAsync(), Is.Null);
            await Second.GetDatabase().KeyPersistAsync("lock");
            await Wait.UntilAsync(async () => await Second.GetDatabase().KeyTimeToLiveAsync("lock") is not null);
        }

        await using var next = await other.AcquireAsync(Wait.DefaultTimeout);
    }

    [Test]
    public async Task DistributedLock_Semaphore_AdmitsItsCount()
    {
        var own = new RedisDistributedSemaphore("semaphore", 2, First.GetDatabase(), static options => options.Expiry(Hour));
        var other = new RedisDistributedSemaphore("semaphore", 2, Second.GetDatabase(), static options => options.Expiry(Hour));

        await using var kept = await other.AcquireAsync(Wait.DefaultTimeout);
        await using (await own.AcquireAsync(Wait.DefaultTimeout))
        {
            Assert.That(await other.TryAcquireAsync(), Is.Null);
        }

        await using var next = await other.AcquireAsync(Wait.DefaultTimeout);
    }

    [Test]
    public async Task DistributedLock_ReadersAndWriter_ExcludeEachOther()
    {
        var own = new RedisDistributedReaderWriterLock("{book}", First.GetDatabase(), static options => options.Expiry(Hour));
        var other = new RedisDistributedReaderWriterLock("{book}", Second.GetDatabase(), static options => options.Expiry(Hour));

        await using (await own.AcquireReadLockAsync(Wait.DefaultTimeout))
        await using (await other.AcquireReadLockAsync(Wait.DefaultTimeout))
        {
            Assert.That(await other.TryAcquireWriteLockAsync(), Is.Null);
        }

        await using var writer = await other.AcquireWriteLockAsync(Wait.DefaultTimeout);
        Assert.That(await own.TryAcquireReadLockAsync(), Is.Null);
    }

    [Test]
    public async Task RedLock_Lock_ExcludesAndReleases()
    {
        using var own = RedLockFactory.Create([First]);
        using var other = RedLockFactory.Create([Second]);

        await using (var held = await own.CreateLockAsync("order", Hour))
        await using (var refused = await other.CreateLockAsync("order", Hour))
        {
            Assert.That((held.IsAcquired, refused.IsAcquired), Is.EqualTo((true, false)));
        }

        await using var next = await other.CreateLockAsync("order", Hour);
        Assert.That(next.IsAcquired);
    }

    [Test]
    public async Task RedLock_Held_IsExtended()
    {
        using var factory = RedLockFactory.Create([First]);
        await using var held = await factory.CreateLockAsync("long", TimeSpan.FromSeconds(1), Wait.DefaultTimeout, TimeSpan.FromSeconds(1));

        await Wait.UntilAsync(() => held.ExtendCount > 0);
    }

    [Test]
    public async Task RedisRateLimiting_TwoInstances_ShareTheLimit([Values("fixed", "sliding", "bucket", "concurrency")] string kind)
    {
        await using var first = CreateLimiter(kind, First);
        await using var second = CreateLimiter(kind, Second);

        var leases = await Task.WhenAll(Enumerable.Range(0, 20).Select(i => (i % 2 == 0 ? first : second).AcquireAsync().AsTask()));

        Assert.That(leases.Count(static lease => lease.IsAcquired), Is.EqualTo(Permits));
    }

    private static RateLimiter CreateLimiter(string kind, IConnectionMultiplexer redis) =>
        kind switch
        {
            "fixed" => new RedisFixedWindowRateLimiter<string>(
                kind,
                new()
                {
                    PermitLimit = Permits,
                    Window = Hour,
                    ConnectionMultiplexerFactory = () => redis,
                }
            ),
            "sliding" => new RedisSlidingWindowRateLimiter<string>(
                kind,
                new()
                {
                    PermitLimit = Permits,
                    Window = Hour,
                    ConnectionMultiplexerFactory = () => redis,
                }
            ),
            "bucket" => new RedisTokenBucketRateLimiter<string>(
                kind,
                new()
                {
                    TokenLimit = Permits,
                    TokensPerPeriod = 1,
                    ReplenishmentPeriod = Hour,
                    ConnectionMultiplexerFactory = () => redis,
                }
            ),
            _ => new RedisConcurrencyRateLimiter<string>(kind, new() { PermitLimit = Permits, ConnectionMultiplexerFactory = () => redis }),
        };
}
