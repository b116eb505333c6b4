using System.Globalization;
using System.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Npgsql;
using Sample = DistCache.Tests.Samples.DatabaseSample;

namespace DistCache.ClusterTests;

/// <summary>The table, the source and the registration that a user copies from <c>docs/guides/database.md</c>, on PostgreSQL.</summary>
[Platform(Unix)]
[Category("Processes")]
[Parallelizable]
internal sealed class DatabaseGuideTests : ClusterTest
{
    private PostgresServer _server;
    private WebApplication _app;
    private int _lastId;

    [OneTimeSetUp]
    public async Task CreateShopAsync()
    {
        _server = await PostgresServer.StartAsync();
        var page = await File.ReadAllTextAsync(RepositoryRoot.Combine("docs", "guides", "database.md"));
        await ExecuteAsync(page.Split("```sql")[1].Split("```")[0]);

        var builder = WebApplication.CreateBuilder();
        builder.Logging.ClearProviders();
        builder.Services.AddDbContext<Sample.ShopContext>(options => options.UseNpgsql(_server.Connection));
        Sample.AddClass(builder);
        _app = builder.Build();
    }

    [OneTimeTearDown]
    public async Task RemoveShopAsync()
    {
        await using (_server)
        {
            if (_app is not null)
            {
                await _app.DisposeAsync();
            }
        }
    }

    [Test]
    public async Task Source_NewerWriteArrivesFirstOrLast_Wins(
        [Values] bool rowExists,
        [Values] bool olderDeletes,
        [Values] bool newerDeletes,
        [Values] bool newerArrivesFirst
    )
    {
        var id = Interlocked.Increment(ref _lastId);
        if (rowExists)
        {
            await ExecuteAsync($"INSERT INTO products (id, name, price) VALUES ({id}, 'of another program', 0)");
        }

        await using var scope = _app.Services.CreateAsyncScope();
        var source = new Sample.ProductSource(scope.ServiceProvider.GetRequiredService<Sample.ShopContext>());
        (int Number, bool Deletes)[] writes = [(1, olderDeletes), (2, newerDeletes)];
        foreach (var (number, deletes) in newerArrivesFirst ? writes.Reverse() : writes)
        {
            var version = CacheVersion.Parse($"{number:x24}", CultureInfo.InvariantCulture);
            await (deletes ? source.DeleteAsync(id, version, default) : source.SaveAsync(id, new(id, "tea", number), version, default));
        }

        Assert.That(await source.LoadAsync(id, default), Is.EqualTo(newerDeletes ? null : new Sample.Product(id, "tea", 2)));
    }

    [Test]
    public async Task Cache_WritesAndARollback_TheTableHasTheLastCommittedRow()
    {
        var products = _app.Services.GetRequiredService<SourcedCache<int, Sample.Product>>();
        var tea = new Sample.Product(Interlocked.Increment(ref _lastId), "it's {tea}", 2.5m);
        await products.SetAsync(tea.Id, tea with { Price = 1 });
        await products.SetAsync(tea.Id, tea);
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await products.RemoveAsync(tea.Id);
        }

        await products.ForgetAsync(tea.Id);
        Assert.That(await products.GetAsync(tea.Id), Is.EqualTo(tea));

        await products.RemoveAsync(tea.Id);
        await products.ForgetAsync(tea.Id);
        Assert.That(await products.GetAsync(tea.Id), Is.Null);
    }

    private async Task ExecuteAsync(string sql)
    {
        await using var database = NpgsqlDataSource.Create(_server.Connection);
        await using var command = database.CreateCommand(sql);
        await command.ExecuteNonQueryAsync();
    }
}
