using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using Npgsql;

namespace DistCache.ClusterTests;

/// <summary>
/// Three nodes in front of PostgreSQL, 32 callers that write behind, and a killer. In the end the database must have the last acknowledged value of each item, and no older
/// one may have replaced a newer one. The default is a short run; the long one is
/// <code>
/// DISTCACHE_RUN_SECONDS=60 dotnet test -c Release tests/DistCache.ClusterTests --filter DatabaseRun
/// </code>
/// </summary>
[Platform(Unix)]
[Category("Processes")]
internal sealed class DatabaseRunTests : ClusterTest
{
    private const int Nodes = 3;
    private const int Callers = 32;
    private const int ItemsPerCaller = 8;

    private static readonly TimeSpan Calm = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(2);

    private readonly ConcurrentBag<Item> _items = [];
    private readonly CancellationTokenSource _stop = new();
    private long _written;

    [Test]
    public async Task WriteBehind_NodesKilledAndPaused_DatabaseGetsTheLastValues()
    {
        await using var server = await PostgresServer.StartAsync();
        await using var database = NpgsqlDataSource.Create(server.Connection);
        await database.CreateItemsAsync();
        var duration = TimeSpan.FromSeconds(RunSettings.Number("DISTCACHE_RUN_SECONDS", 10));
        var random = new Random(RunSettings.Seed());
        var cluster = NewCluster(
            Nodes,
            NodeHost.ConsoleRole,
            FastProfile,
            $"--{ItemTable.Database}={server.Connection}",
            $"--{ItemTable.Strategy}={SourceWrite.Behind}"
        );
        await cluster.StartAllAsync();

        var callers = Enumerable.Range(0, Callers).Select(caller => Task.Run(() => CallAsync(cluster, caller))).ToArray();
        var faults = 0;
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < duration || faults < 2; faults++)
        {
            await Task.Delay(Calm);
            await cluster.WaitUntilSafeAsync();
            var index = random.Next(Nodes);
            if (faults % 2 == 1)
            {
                cluster[index].Pause();
                await Task.Delay(Pause);
                cluster[index].Continue();
            }
            else
            {
                await cluster[index].KillAsync();
                await cluster.WaitUntilAgreedAsync(areAllOwners: false);
                await cluster.StartAsync(index);
            }

            await cluster.WaitUntilAgreedAsync(areAllOwners: false);
        }

        await _stop.CancelAsync();
        await Task.WhenAll(callers);
        TestContext.Out.WriteLine($"{faults} faults; {_written:N0} writes acknowledged");
        var missing = _items.ToList();
        await Wait.UntilAsync(
            async () =>
            {
                var saved = await Task.WhenAll(missing.Select(async item => await NumberAsync(database, item.Id) >= item.Acknowledged));
                missing = [.. missing.Where((_, i) => !saved[i])];
                return missing.Count == 0;
            },
            "the database has the last acknowledged value of each item",
            Cluster.AgreeTimeout,
            () => Task.FromResult($"Missing: {string.Join(", ", missing)}")
        );

        // One setback on purpose shows that the trigger notes them.
        await using var setbacks = database.CreateCommand(
            "INSERT INTO items VALUES ('control', '2', ''); UPDATE items SET value = '1' WHERE id = 'control'; SELECT string_agg(what, ', ') FROM setbacks"
        );
        var noted = await setbacks.ExecuteScalarAsync();
        Assert.Multiple(() =>
        {
            Assert.That(_written, Is.Positive);

            Assert.That(noted, Is.EqualTo("control went from 2 to 1"));
        });
    }

    /// <summary>
    /// The items of a caller are its own, so the last acknowledged value of each is known. A write that failed may still happen later, from a node that was paused: that
    /// item is written no more, and a new one takes its place.
    /// </summary>
    private async Task CallAsync(Cluster cluster, int caller)
    {
        var random = new Random(caller);
        var items = Enumerable.Range(0, ItemsPerCaller).Select(i => NewItem($"{caller}.{i}")).ToArray();
        for (var number = 1L; !_stop.IsCancellationRequested; number++)
        {
            var place = random.Next(ItemsPerCaller);
            var running = cluster.Running.ToArray();
            try
            {
                await cluster[running[random.Next(running.Length)]].SaveAsync(items[place].Id, $"{number}");
                items[place].Acknowledged = number;
                Interlocked.Increment(ref _written);
            }
            catch (Exception e) when (e is NodeGoneException or NodeErrorException { IsUnavailable: true })
            {
                items[place] = NewItem($"{caller}.{place}.{number}");
                await Task.Delay(20);
            }
        }
    }

    private Item NewItem(string id)
    {
        var item = new Item(id);
        _items.Add(item);
        return item;
    }

    private static async Task<long> NumberAsync(NpgsqlDataSource database, string id) =>
        long.Parse(await database.ReadAsync(id) ?? "0", CultureInfo.InvariantCulture);

    private sealed class Item(string id)
    {
        public string Id { get; } = id;

        /// <summary>The last number that was acknowledged; 0 if none was.</summary>
        public long Acknowledged { get; set; }

        public override string ToString() => $"{Id}: {Acknowledged}";
    }
}
