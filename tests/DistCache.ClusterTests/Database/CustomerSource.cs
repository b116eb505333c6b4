using System.Collections.Concurrent;
using System.Transactions;
using Microsoft.EntityFrameworkCore;

namespace DistCache.ClusterTests;

internal sealed class CustomerContext(DbContextOptions<CustomerContext> options) : DbContext(options)
{
    public DbSet<Customer> Customers => Set<Customer>();

    public Task<Customer?> ReadAsync(int id, CancellationToken cancellationToken) =>
        Customers
            .AsNoTracking()
            .Include(static customer => customer.Purchases)
            .SingleOrDefaultAsync(customer => customer.Id == id, cancellationToken);

    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        modelBuilder.Entity<Customer>().Property(static customer => customer.Id).ValueGeneratedNever();
        modelBuilder.Entity<Customer>().OwnsOne(static customer => customer.Address);
    }
}

/// <summary>What happens once to the save of the customer with a name.</summary>
internal sealed class SaveFaults
{
    public ConcurrentDictionary<string, Action> BeforeCommit { get; } = new();

    public ConcurrentDictionary<string, Action> AfterCommit { get; } = new();
}

/// <summary>Replaces a customer with its purchases, only over a lower version.</summary>
internal sealed class CustomerSource(CustomerContext database, SaveFaults faults) : IWritableCacheSource<int, Customer>
{
    public const string CreateVersions = """CREATE TABLE versions (id integer PRIMARY KEY, version text COLLATE "C" NOT NULL)""";

    public async ValueTask<Customer?> LoadAsync(int key, CancellationToken cancellationToken) =>
        await database.ReadAsync(key, cancellationToken);

    public ValueTask SaveAsync(int key, Customer value, CacheVersion version, CancellationToken cancellationToken) =>
        ReplaceAsync(key, value, version, cancellationToken);

    public ValueTask DeleteAsync(int key, CacheVersion version, CancellationToken cancellationToken) =>
        ReplaceAsync(key, null, version, cancellationToken);

    private static void Inject(ConcurrentDictionary<string, Action> planned, Customer? value)
    {
        if (value is not null && planned.TryRemove(value.Name, out var fault))
        {
            fault();
        }
    }

    private async ValueTask ReplaceAsync(int key, Customer? value, CacheVersion version, CancellationToken cancellationToken)
    {
        await using var own = Transaction.Current is null ? await database.Database.BeginTransactionAsync(cancellationToken) : null;
        var raised = await database.Database.ExecuteSqlAsync(
            $"""
            INSERT INTO versions VALUES ({key}, {version.ToString()})
            ON CONFLICT (id) DO UPDATE SET version = excluded.version WHERE versions.version < excluded.version
            """,
            cancellationToken
        );
        if (raised == 0)
        {
            return;
        }

        await database.Customers.Where(customer => customer.Id == key).ExecuteDeleteAsync(cancellationToken);
        if (value is not null)
        {
            database.Add(value);
            await database.SaveChangesAsync(cancellationToken);
        }

        // A commit that was sent cannot be called back.
        Inject(faults.BeforeCommit, value);
        await (own?.CommitAsync(CancellationToken.None) ?? Task.CompletedTask);
        Inject(faults.AfterCommit, value);
    }
}
