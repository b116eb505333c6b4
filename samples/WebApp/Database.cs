using System.Collections.Concurrent;
using System.Data.Common;
using Microsoft.Data.Sqlite;
using Npgsql;

namespace WebApp;

/// <summary>What is for sale.</summary>
/// <param name="Id">Its name in addresses.</param>
/// <param name="Name">What people call it.</param>
/// <param name="Species">What botanists call it.</param>
/// <param name="Sowing">When to sow it.</param>
/// <param name="Cents">Its price.</param>
public sealed record Product(string Id, string Name, string Species, string Sowing, int Cents);

/// <summary>The table of products in SQLite or PostgreSQL. A read takes as long as that of a busy server.</summary>
internal sealed class Database(DbDataSource source)
{
    /// <summary>The setting with the connection string of a PostgreSQL database. Without it the table is in a SQLite file.</summary>
    public const string Connection = "ConnectionStrings:Shop";

    private static readonly TimeSpan ReadTime = TimeSpan.FromMilliseconds(600);

    private static readonly Product[] Assortment =
    [
        new("tomato", "Tomato Matina", "Solanum lycopersicum", "Indoors from March", 240),
        new("pea", "Pea Early Onward", "Pisum sativum", "Outdoors from April", 190),
        new("sunflower", "Sunflower Titan", "Helianthus annuus", "Outdoors from May", 160),
        new("radish", "Radish Rudi", "Raphanus sativus", "Outdoors from March", 120),
        new("aubergine", "Aubergine Bonica", "Solanum melongena", "Indoors from February", 310),
        new("pumpkin", "Pumpkin Uchiki Kuri", "Cucurbita maxima", "Indoors from April", 280),
    ];

    private readonly ConcurrentDictionary<string, int> _reads = new();

    public static IEnumerable<string> Ids => Assortment.Select(static product => product.Id);

    public override string ToString() => source is NpgsqlDataSource ? "PostgreSQL" : "SQLite";

    /// <summary>Names the database, without connecting to it.</summary>
    /// <param name="configuration">May have <see cref="Connection"/>.</param>
    /// <param name="folder">Where the SQLite file is.</param>
    public static DbDataSource Open(IConfiguration configuration, string folder) =>
        configuration[Connection] is { Length: > 0 } connection
            ? NpgsqlDataSource.Create(connection)
            : SqliteFactory.Instance.CreateDataSource(
                new SqliteConnectionStringBuilder { DataSource = Path.Combine(folder, "shop.db"), Pooling = false }.ToString()
            );

    /// <summary>Creates the table, unless PostgreSQL has it from an earlier run.</summary>
    public async Task CreateAsync()
    {
        // Versions are compared as bytes. In a Danish database "aa" would come after "b".
        var collation = source is NpgsqlDataSource ? "COLLATE \"C\"" : "";
        await using (
            var command = source.CreateCommand(
                $"CREATE TABLE IF NOT EXISTS distcache_shop (id text PRIMARY KEY, name text, species text, sowing text, cents integer, version text {collation} NOT NULL)"
            )
        )
        {
            await command.ExecuteNonQueryAsync();
        }

        foreach (var product in Assortment)
        {
            await SaveAsync(product, version: "", CancellationToken.None);
        }
    }

    /// <summary>How often this instance has called <see cref="ReadAsync"/> for a product.</summary>
    public int CountReads(string id) => _reads.GetValueOrDefault(id);

    public async Task<Product?> ReadAsync(string id, CancellationToken cancellationToken)
    {
        _reads.AddOrUpdate(id, 1, static (_, count) => count + 1);
        return (await ReadManyAsync([id], cancellationToken)).GetValueOrDefault(id);
    }

    /// <summary>Reads one or more products in one query, and omits unknown ids.</summary>
    public async Task<Dictionary<string, Product>> ReadManyAsync(IReadOnlyList<string> ids, CancellationToken cancellationToken)
    {
        await Task.Delay(ReadTime, cancellationToken);
        var parameters = string.Join(", ", ids.Select(static (_, i) => $"@id{i}"));
        await using var command = source.CreateCommand(
            $"SELECT id, name, species, sowing, cents FROM distcache_shop WHERE id IN ({parameters})"
        );
        foreach (var (i, id) in ids.Index())
        {
            Add(command, $"id{i}", id);
        }

        Dictionary<string, Product> products = [];
        await using var reader = await command.ExecuteReaderAsync(cancellationToken);
        while (await reader.ReadAsync(cancellationToken))
        {
            var id = reader.GetString(0);
            products[id] = new Product(id, reader.GetString(1), reader.GetString(2), reader.GetString(3), reader.GetInt32(4));
        }

        return products;
    }

    /// <summary>Writes a product, but only over a lower version: a save that arrives late changes nothing.</summary>
    public async Task SaveAsync(Product product, string version, CancellationToken cancellationToken)
    {
        await using var command = source.CreateCommand(
            """
            INSERT INTO distcache_shop (id, name, species, sowing, cents, version) VALUES (@id, @name, @species, @sowing, @cents, @version)
            ON CONFLICT (id) DO UPDATE SET name = @name, species = @species, sowing = @sowing, cents = @cents, version = @version WHERE distcache_shop.version < @version
            """
        );
        Add(command, "id", product.Id);
        Add(command, "name", product.Name);
        Add(command, "species", product.Species);
        Add(command, "sowing", product.Sowing);
        Add(command, "cents", product.Cents);
        Add(command, "version", version);
        await command.ExecuteNonQueryAsync(cancellationToken);
    }

    private static void Add(DbCommand command, string name, object value)
    {
        var parameter = command.CreateParameter();
        (parameter.ParameterName, parameter.Value) = (name, value);
        command.Parameters.Add(parameter);
    }
}
