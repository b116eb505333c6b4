using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;

namespace DistCache.ClusterTests;

/// <summary>A table behind the cache, with the SQL of <c>docs/guides/database.md</c>.</summary>
internal static class ItemTable
{
    /// <summary>The configuration key of the connection string. Without it a node has no database.</summary>
    public const string Database = "Database";

    public const string Strategy = "Strategy";

    /// <summary>The values of an item are rising numbers. The trigger notes each one that replaces a higher one.</summary>
    private const string Create = """
        CREATE TABLE items (id text PRIMARY KEY, value text, version text COLLATE "C" NOT NULL);
        CREATE TABLE setbacks (what text);
        CREATE FUNCTION note_setback() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            INSERT INTO setbacks VALUES (format('%s went from %s to %s', OLD.id, OLD.value, NEW.value));
            RETURN NULL;
        END $$;
        CREATE TRIGGER setback AFTER UPDATE ON items FOR EACH ROW WHEN (NEW.value::bigint < OLD.value::bigint) EXECUTE FUNCTION note_setback()
        """;

    private const string SaveItem = """
        INSERT INTO items (id, value, version) VALUES ($1, $2, $3)
        ON CONFLICT (id) DO UPDATE SET value = $2, version = $3 WHERE items.version < $3
        """;

    /// <summary>For <see cref="NodeHost.Build"/>.</summary>
    public static void AddTo(IHostApplicationBuilder builder)
    {
        if (builder.Configuration[Database] is not { } connection)
        {
            return;
        }

        builder.Services.AddSingleton(NpgsqlDataSource.Create(connection));
        builder.Services.AddSourcedCache<string, string>(
            "items",
            load: async (services, id, token) => await services.GetRequiredService<NpgsqlDataSource>().ReadAsync(id, token),
            save: async (services, id, value, version, token) =>
            {
                await using var command = services.GetRequiredService<NpgsqlDataSource>().CreateCommand(SaveItem);
                command.Parameters.AddRange(
                    new NpgsqlParameter[]
                    {
                        new() { Value = id },
                        new() { Value = value },
                        new() { Value = version.ToString() },
                    }
                );
                await command.ExecuteNonQueryAsync(token);
            },
            configure: options =>
            {
                options.Write = Enum.Parse<SourceWrite>(builder.Configuration[Strategy]!);

                // The lock of a node that was killed ends so late.
                options.SaveTimeout = TimeSpan.FromSeconds(2);
            }
        );
    }

    public static async Task CreateItemsAsync(this NpgsqlDataSource database)
    {
        await using var command = database.CreateCommand(Create);
        await command.ExecuteNonQueryAsync();
    }

    public static async Task<string?> ReadAsync(this NpgsqlDataSource database, string id, CancellationToken token = default)
    {
        await using var command = database.CreateCommand("SELECT value FROM items WHERE id = $1");
        command.Parameters.Add(new NpgsqlParameter { Value = id });
        return (string?)await command.ExecuteScalarAsync(token);
    }
}
