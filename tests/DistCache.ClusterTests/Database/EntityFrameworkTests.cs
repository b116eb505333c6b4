using System.Collections.Concurrent;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.ClusterTests;

/// <summary>
/// Three nodes in front of Entity Framework Core and PostgreSQL. In each round every customer is written by one or two requests, which end
/// in random ways, while readers keep filling the cache. After each round the table must have what a request wrote, and each node must read
/// the same. DISTCACHE_RUN_SEED repeats the requests of a run, and DISTCACHE_RUN_ROUNDS makes it longer.
/// </summary>
[Platform(ClusterTest.Unix)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
[Category("Processes")]
[Parallelizable]
internal sealed class EntityFrameworkTests
{
    private const int Nodes = 3;
    private const int Customers = 8;
    private const string NoRow = "no row";

    private static PostgresServer? _server;

    private readonly List<IHost> _hosts = [];
    private readonly SaveFaults _faults = new();
    private readonly ConcurrentDictionary<(Ending, Outcome), int> _outcomes = new();
    private SourceWrite _write;

    private enum Ending
    {
        Normally,
        AbortedAtAnyTime,
        AbortedAtCommit,
        SaveThrowsAfterCommit,
        TransactionCommits,
        TransactionRollsBack,
    }

    private enum Outcome
    {
        Written,
        NotWritten,
        Unknown,
    }

    [OneTimeSetUp]
    public static async Task StartServer() => _server = await PostgresServer.StartAsync();

    [OneTimeTearDown]
    public static async Task StopServer() => await (_server?.DisposeAsync() ?? default);

    [TearDown]
    public void TearDown() => _hosts.ForEach(static host => host.Dispose());

    // Without ReferenceHandler.Preserve a customer with purchases cannot be serialized.
    [TestCase(SourceWrite.Through, false)]
    [TestCase(SourceWrite.Through, true)]
    [TestCase(SourceWrite.Around, true)]
    [TestCase(SourceWrite.Behind, true)]
    [CancelAfter(300_000)]
    public async Task Requests_ThatEndInRandomWays_LeaveCacheAndTableEqual(
        SourceWrite write,
        bool preservesReferences,
        CancellationToken token
    )
    {
        var random = new Random(RunSettings.Seed());
        await StartClusterAsync(write, preservesReferences, token);
        var rows = Enumerable.Repeat(NoRow, Customers).ToArray();
        for (var round = 0; round < RunSettings.Number("DISTCACHE_RUN_ROUNDS", 20); round++)
        {
            Request[] requests = [.. Enumerable.Range(0, Customers).SelectMany(id => PlanRequests(id, round, random))];
            var outcomes = await WhileReadingAsync(
                () => Task.WhenAll(requests.Select(request => Task.Run(() => SendAsync(request, token), token))),
                token
            );
            for (var id = 0; id < Customers; id++)
            {
                rows[id] = await CheckAsync(id, rows[id], [.. requests.Zip(outcomes).Where(sent => sent.First.Id == id)], token);
            }
        }

        TestContext.Out.WriteLine(string.Join(", ", _outcomes.OrderBy(static counted => counted.Key)));
        Assert.That(
            _outcomes.Keys,
            Does.Contain((Ending.TransactionCommits, Outcome.Written)).And.Contain((Ending.Normally, Outcome.Written))
        );

        // A cache that keeps nothing would agree with the table too.
        await CacheOf(0).SetAsync(Customers, new Customer(Customers, "last", new Address("Street", "Town")), token);
        await CacheOf(0).FlushAsync(token);
        await CacheOf(0).GetAsync(Customers, token);
        await using var scope = _hosts[0].Services.CreateAsyncScope();
        await scope.ServiceProvider.GetRequiredService<CustomerContext>().Customers.ExecuteDeleteAsync(token);
        Assert.That((await CacheOf(1).GetAsync(Customers, token))?.Name, Is.EqualTo("last"));
    }

    private static Request[] PlanRequests(int id, int round, Random random)
    {
        var count = random.Next(4) == 0 ? 2 : 1;
        return
        [
            .. Enumerable
                .Range(0, count)
                .Select(i => new Request(
                    id,
                    random.Next(8) == 0 ? null : NewCustomer(id, $"{id}.{round}.{i}", random),
                    random.Next(Nodes),
                    (Ending)random.Next(Enum.GetValues<Ending>().Length),
                    TimeSpan.FromMilliseconds(random.Next(40)),
                    IsAlone: count == 1
                )),
        ];
    }

    private static Customer NewCustomer(int id, string name, Random random)
    {
        var customer = new Customer(id, name, new Address($"Street {random.Next()}", "Town"));
        customer.PasswordHash = random.Next(6) == 0 ? $"hash {name}" : null;
        for (var i = random.Next(3); i > 0; i--)
        {
            customer.Buy($"article {i}", random.Next(1, 10_000) / 100m);
        }

        return customer;
    }

    private static string Describe(Customer? customer) => customer?.ToString() ?? NoRow;

    private SourcedCache<int, Customer> CacheOf(int node) => _hosts[node].Services.GetRequiredService<SourcedCache<int, Customer>>();

    private async Task StartClusterAsync(SourceWrite write, bool preservesReferences, CancellationToken token)
    {
        _write = write;
        var connection = $"{_server!.Connection};Database=customers_{Guid.NewGuid():N};Maximum Pool Size=40;Timeout=30";
        for (var node = 0; node < Nodes; node++)
        {
            var builder = Host.CreateEmptyApplicationBuilder(null);
            builder.Services.AddDistCache(options =>
            {
                (options.Cluster.Listen, options.Replication.Timeout) = ("127.0.0.1:0", TimeSpan.FromSeconds(20));
                foreach (var seed in _hosts.Take(1).SelectMany(MembersOf))
                {
                    options.Cluster.Seeds.Add(seed);
                }
            });
            builder.Services.AddSingleton(_faults).AddDbContext<CustomerContext>(options => options.UseNpgsql(connection));
            builder.Services.AddSourcedCache<int, Customer, CustomerSource>("customers", options =>
                (options.Write, options.Expiration) = (write, TimeSpan.FromHours(1))
            );
            if (preservesReferences)
            {
                builder.Services.AddKeyedSingleton<JsonSerializerOptions>(
                    typeof(IHybridCacheSerializer<>),
                    new JsonSerializerOptions { ReferenceHandler = ReferenceHandler.Preserve }
                );
            }

            var host = builder.Build();
            await host.StartAsync(token);
            _hosts.Add(host);
        }

        await Wait.UntilAsync(() => _hosts.TrueForAll(static host => MembersOf(host).Count() == Nodes), "the nodes know each other");
        await using var scope = _hosts[0].Services.CreateAsyncScope();
        var database = scope.ServiceProvider.GetRequiredService<CustomerContext>().Database;
        await database.EnsureCreatedAsync(token);
        await database.ExecuteSqlRawAsync(CustomerSource.CreateVersions, token);

        static IEnumerable<string> MembersOf(IHost host) =>
            host.Services.GetRequiredService<DistCacheCluster>().View.Members.Select(static member => member.Address);
    }

    /// <summary>Runs the requests and waits for their saves, while each node reads all customers again and again.</summary>
    private async Task<Outcome[]> WhileReadingAsync(Func<Task<Outcome[]>> send, CancellationToken token)
    {
        var sending = SendAndFlushAsync();
        await Task.WhenAll(
            Enumerable
                .Range(0, Nodes)
                .Select(async node =>
                {
                    while (!sending.IsCompleted)
                    {
                        await CacheOf(node).GetManyAsync(Enumerable.Range(0, Customers), token);
                        await Task.Delay(2, token);
                    }
                })
        );
        return await sending;

        async Task<Outcome[]> SendAndFlushAsync()
        {
            var outcomes = await send();
            await Task.WhenAll(Enumerable.Range(0, Nodes).Select(node => CacheOf(node).FlushAsync(token)));
            return outcomes;
        }
    }

    private async Task<Outcome> SendAsync(Request request, CancellationToken token)
    {
        // Not disposed: with write-behind the save aborts it after the request has ended.
        var aborted = new CancellationTokenSource(
            request.Ending == Ending.AbortedAtAnyTime ? request.AbortAfter : Timeout.InfiniteTimeSpan
        );
        if (request is { Ending: Ending.AbortedAtCommit, Value: not null })
        {
            _faults.BeforeCommit[request.Value.Name] = aborted.Cancel;
        }
        else if (request is { Ending: Ending.SaveThrowsAfterCommit, Value: not null })
        {
            _faults.AfterCommit[request.Value.Name] = static () => throw new IOException("The answer to the commit is lost.");
        }

        var isRefused = _write == SourceWrite.Behind && request.Value?.PasswordHash is not null;
        Outcome outcome;
        try
        {
            outcome = await WriteAsync(request, aborted.Token).WaitAsync(token);
            Assert.That(isRefused, Is.False, "Write-behind would lose the password.");
        }
        catch (InvalidOperationException exception)
            when (isRefused && exception.Message.Contains("Customer.PasswordHash", StringComparison.Ordinal))
        {
            outcome = Outcome.NotWritten;
        }
        catch (Exception exception) when (aborted.IsCancellationRequested || exception is IOException)
        {
            outcome = Outcome.Unknown;
        }

        _outcomes.AddOrUpdate((request.Ending, outcome), 1, static (_, count) => count + 1);
        return outcome;
    }

    private async Task<Outcome> WriteAsync(Request request, CancellationToken aborted)
    {
        var (cache, other) = (CacheOf(request.Node), CacheOf((request.Node + 1) % Nodes));
        var options = new TransactionOptions { IsolationLevel = IsolationLevel.ReadCommitted };
        var hasTransaction = request.Ending is Ending.TransactionCommits or Ending.TransactionRollsBack;
        using (
            var scope = hasTransaction
                ? new TransactionScope(TransactionScopeOption.Required, options, TransactionScopeAsyncFlowOption.Enabled)
                : null
        )
        {
            await (request.Value is null ? cache.RemoveAsync(request.Id, aborted) : cache.SetAsync(request.Id, request.Value, aborted));
            if (hasTransaction && request.IsAlone)
            {
                Assert.That(
                    Describe(await cache.GetAsync(request.Id, aborted)),
                    Is.EqualTo(request.Row),
                    "A transaction reads its own write."
                );
                using var outside = new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
                Assert.That(
                    Describe(await other.GetAsync(request.Id, aborted)),
                    Is.Not.EqualTo(request.Row).Or.EqualTo(NoRow),
                    "Others do not."
                );
            }

            if (request.Ending == Ending.TransactionRollsBack)
            {
                return Outcome.NotWritten;
            }

            scope?.Complete();
        }

        if (request.IsAlone)
        {
            Assert.That(Describe(await other.GetAsync(request.Id, aborted)), Is.EqualTo(request.Row), $"The read after {request}.");
        }

        return Outcome.Written;
    }

    /// <summary>Returns the row of the table.</summary>
    private async Task<string> CheckAsync(int id, string before, (Request Request, Outcome Outcome)[] sent, CancellationToken token)
    {
        await using var scope = _hosts[0].Services.CreateAsyncScope();
        var database = scope.ServiceProvider.GetRequiredService<CustomerContext>();
        var allowed = sent.Where(static one => one.Outcome != Outcome.NotWritten)
            .Select(static one => one.Request.Row)
            .Concat(sent.Any(static one => one.Outcome == Outcome.Written) ? [] : [before])
            .ToArray();

        var (row, read) = (NoRow, Array.Empty<string>());
        var requests = string.Join(" and ", sent);
        if (sent.Any(static one => one.Outcome == Outcome.Unknown))
        {
            // An aborted save may outlive its call, so the cache may need a moment. A stale value would stay for an hour.
            await Wait.UntilAsync(AgreeAsync, $"the cache agrees with the table after {requests}", TimeSpan.FromSeconds(10), DescribeAsync);
        }
        else
        {
            Assert.That(await AgreeAsync(), $"After {requests}: {await DescribeAsync()}");
        }

        return row;

        async Task<bool> AgreeAsync()
        {
            row = Describe(await database.ReadAsync(id, token));
            read = await Task.WhenAll(Enumerable.Range(0, Nodes).Select(async node => Describe(await CacheOf(node).GetAsync(id, token))));
            Assert.That(allowed, Does.Contain(row), $"The table after {requests}.");
            return read.All(row.Equals);
        }

        Task<string> DescribeAsync() => Task.FromResult($"The table has {row}, the nodes have {string.Join("; ", read)}.");
    }

    private sealed record Request(int Id, Customer? Value, int Node, Ending Ending, TimeSpan AbortAfter, bool IsAlone)
    {
        /// <summary>What the caller wrote, as it was before the call.</summary>
        public string Row { get; } = Describe(Value);
    }
}
