using System.Collections.Concurrent;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Integrations.Tests;

[TestFixture(Copying.Descriptors)]
[TestFixture(Copying.Orchard)]
[CancelAfter(300_000)]
internal sealed class TenantSourceTests(Copying copying)
{
    [Test]
    public async Task Source_OfTheHost_UsesEachTenantsKeysAndDatabase()
    {
        await using var host = await StartAsync();
        Table red = new(),
            blue = new();
        blue.Rows[1] = new("blue");

        await NotesOf(host.Tenant("red", red.Register)).SetAsync(1, new("red"));

        Assert.That(await NotesOf(host.Tenant("blue", blue.Register)).GetAsync(1), Is.EqualTo(new Note("blue")));
        await host.StopAsync();
        Assert.That((red.Rows[1].Text, blue.Rows[1].Text), Is.EqualTo(("red", "blue")));
    }

    [Test]
    public async Task Write_AfterTheHostHasBegunToStop_WaitsForTheDatabase(CancellationToken token)
    {
        await using var host = await StartAsync();
        var table = new Table();
        var notes = NotesOf(host.Tenant("red", table.Register));
        var sources = host.Services.GetServices<IHostedService>().Single(static service => service.GetType().Name == "SourceService");
        await ((IHostedLifecycleService)sources).StoppingAsync(token);

        await notes.SetAsync(1, new("late"), token);

        Assert.That(table.Rows, Has.Count.EqualTo(1));
    }

    [Test]
    public async Task PendingWrite_OfADisposedContainer_IsSavedByTheNextOne(CancellationToken token)
    {
        await using var host = await StartAsync();
        var first = host.Tenant("red", new Table { IsDown = true }.Register);
        var notes = NotesOf(first);
        await notes.SetAsync(1, new("pending"), token);
        await first.DisposeAsync();

        var table = new Table { Rows = { [2] = new("other") } };
        host.Tenant("red", table.Register).BuildPipeline();
        await notes.FlushAsync(token);

        Assert.That(table.Rows[1].Text, Is.EqualTo("pending"));
        Assert.That(await notes.GetAsync(2, token), Is.EqualTo(new Note("other")));
    }

    [Test]
    public async Task Source_OfANewContainer_UsesThatContainersFunctions()
    {
        await using var host = await TenantHost.StartAsync(copying);
        foreach (var (key, text) in new[] { (1, "old"), (2, "new") })
        {
            await using var tenant = host.Tenant("red", services =>
                services.AddSourcedCache<int, Note>("notes", (_, _, _) => new(new Note(text)))
            );
            Assert.That(await NotesOf(tenant).GetAsync(key), Is.EqualTo(new Note(text)));
        }
    }

    private static SourcedCache<int, Note> NotesOf(IServiceProvider tenant) => tenant.Get<SourcedCache<int, Note>>();

    private Task<TenantHost> StartAsync() =>
        TenantHost.StartAsync(copying, static services =>
            services
                .Configure<HostOptions>(static options => options.ShutdownTimeout = TimeSpan.FromMinutes(10))
                .AddSourcedCache<int, Note>(
                    "notes",
                    static (scope, key, _) => new(scope.Get<Table>().Rows.GetValueOrDefault(key)),
                    static (scope, key, note, _, _) => scope.Get<Table>().SaveAsync(key, note),
                    configure: static options => options.Write = SourceWrite.Behind
                )
        );

    private sealed record Note(string Text);

    private sealed class Table
    {
        public ConcurrentDictionary<int, Note> Rows { get; } = new();

        public bool IsDown { get; init; }

        public void Register(IServiceCollection services) => services.AddSingleton(this);

        public ValueTask SaveAsync(int key, Note note)
        {
            Rows[key] = IsDown ? throw new IOException("The database is down.") : note;
            return default;
        }
    }
}
