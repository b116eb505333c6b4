using System.Globalization;
using System.Text;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>What clients ask about the connection and the server.</summary>
internal static class ConnectionCommands
{
    /// <summary>
    /// The Redis version that the port reports. With this version, clients release a lock with one command (<c>DELEX … IFEQ</c>) instead of
    /// a transaction.
    /// </summary>
    public const string Version = "8.4.0";

    public static readonly Command[] All =
    [
        // Keep this comment: without it the formatter joins the commands into overlong lines.
        new("ping", -1, static call => new(
                call.Count > 2 ? throw RedisException.WrongCount("ping")
                : call.Client.HasSubscriptions && !call.Client.IsResp3
                    ? Reply.Array([Reply.Of("pong"), call.Count == 2 ? Reply.Of(call[1]) : Reply.Of("")])
                : call.Count == 2 ? Reply.Of(call[1])
                : Reply.Text("PONG")
            )),
        new("echo", 2, static call => new(Reply.Of(call[1]))),
        new("quit", -1, static call =>
        {
            call.Client.IsEnding = true;
            return new(Reply.Ok);
        }),
        new("auth", -2, static call =>
            call.Count > 3
                ? throw RedisException.Syntax
                : call.Client.AuthenticateAsync(call.Count == 3 ? call.Text(1) : null, call[call.Count - 1])
        ),
        new("hello", -1, HelloAsync),
        new("reset", 1, static call =>
        {
            call.Client.Reset();
            return new(Reply.Text("RESET"));
        }),
        new("select", 2, static call => new(call.Number(1) == 0 ? Reply.Ok : throw new RedisException("ERR DB index is out of range"))),
        new("client", -2, ClientAsync),
        new("config", -2, ConfigAsync),
        new("info", -1, static call => new(Reply.Of(InfoOf(call)))),
        new("time", 1, static call =>
        {
            var (seconds, rest) = Math.DivRem(call.Store.Now, 1_000);
            return new(Reply.Array([Reply.Of($"{seconds}"), Reply.Of($"{rest * 1_000}")]));
        }),
        new("command", -1, CommandAsync),
    ];

    private static async ValueTask<Reply> HelloAsync(CommandCall call)
    {
        var client = call.Client;
        var version = client.IsResp3 ? 3L : 2;
        if (call.Count > 1 && (!CommandCall.TryParse(call[1].Span, out version) || version is not (2 or 3)))
        {
            throw new RedisException("NOPROTO unsupported protocol version");
        }

        for (var i = 2; i < call.Count; i++)
        {
            if (call.Is(i, "AUTH") && i + 2 < call.Count)
            {
                await client.AuthenticateAsync(call.Text(i + 1), call[i + 2]).ConfigureAwait(false);
                i += 2;
            }
            else if (call.Is(i, "SETNAME") && i + 1 < call.Count)
            {
                client.Name = call.Text(++i);
            }
            else
            {
                throw new RedisException($"ERR Syntax error in HELLO option '{call.Text(i)}'");
            }
        }

        if (!client.IsAuthenticated)
        {
            throw new RedisException(
                "NOAUTH HELLO must be called with the client already authenticated, "
                    + "otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the "
                    + "RESP protocol version at the same time"
            );
        }

        client.IsResp3 = version == 3;
        return Reply.Map([
            Reply.Of("server"),
            Reply.Of("redis"),
            Reply.Of("version"),
            Reply.Of(Version),
            Reply.Of("proto"),
            Reply.Of(version),
            Reply.Of("id"),
            Reply.Of(client.Id),
            Reply.Of("mode"),
            Reply.Of("cluster"),
            Reply.Of("role"),
            Reply.Of("master"),
            Reply.Of("modules"),
            Reply.Empty,
        ]);
    }

    private static ValueTask<Reply> ClientAsync(CommandCall call)
    {
        if (call.Is(1, "SETNAME") && call.Count == 3)
        {
            call.Client.Name = call.Text(2);
        }

        return new(
            call.Is(1, "ID") ? Reply.Of(call.Client.Id)
            : call.Is(1, "GETNAME")
                ? call.Client.Name is { Length: > 0 } name ? Reply.Of(name)
                    : Reply.Null
            : call.Is(1, "SETNAME") || call.Is(1, "SETINFO") || call.Is(1, "NO-EVICT") || call.Is(1, "NO-TOUCH") ? Reply.Ok
            : throw new RedisException($"ERR unknown subcommand '{call.Text(1)}'. Try CLIENT HELP.")
        );
    }

    /// <summary>Clients ask for a few settings to learn what the server can do.</summary>
    private static ValueTask<Reply> ConfigAsync(CommandCall call)
    {
        if (!call.Is(1, "GET"))
        {
            throw new RedisException("ERR the options of DistCache are set in the application, not by CONFIG");
        }

        var known = new Dictionary<string, string>(StringComparer.OrdinalIgnoreCase)
        {
            ["databases"] = "1",
            ["timeout"] = "0",
            ["save"] = "",
            ["appendonly"] = "no",
            ["slave-read-only"] = "yes",
            ["replica-read-only"] = "yes",
            ["maxmemory"] = call.Node.Options.Memory.SizeLimit.ToString(CultureInfo.InvariantCulture),
        };
        return new(
            Reply.Map([
                .. call.From(2)
                    .ToArray()
                    .Select(static name => Encoding.UTF8.GetString(name.Span))
                    .Where(known.ContainsKey)
                    .SelectMany(name => new[] { Reply.Of(name), Reply.Of(known[name]) }),
            ])
        );
    }

    private static string InfoOf(CommandCall call)
    {
        var node = call.Node.Topology.ReadStatistics();
        return string.Create(
                CultureInfo.InvariantCulture,
                $"""
                # Server
                redis_version:{Version}
                redis_mode:cluster
                server_name:distcache
                run_id:{call.Client.Port.Map.IdOf(call.Node.Topology.Current.Self)}

                # Clients
                connected_clients:{call.Client.Port.Connections}

                # Memory
                used_memory:{node.UsedBytes}
                maxmemory:{node.LimitBytes}

                # Persistence
                loading:0

                # Replication
                role:master
                connected_slaves:0

                # Cluster
                cluster_enabled:1

                # Keyspace
                db0:keys={node.Entries - node.Tombstones},expires=0,avg_ttl=0

                """
            )
            .ReplaceLineEndings("\r\n");
    }

    private static ValueTask<Reply> CommandAsync(CommandCall call)
    {
        if (call.Count == 1)
        {
            return new(Reply.Array([.. CommandTable.All.Select(static command => command.Describe())]));
        }

        if (call.Is(1, "COUNT"))
        {
            return new(Reply.Of(CommandTable.All.Count()));
        }

        if (call.Is(1, "DOCS"))
        {
            return new(Reply.Map([]));
        }

        if (call.Is(1, "INFO"))
        {
            return new(
                Reply.Array([.. call.From(2).ToArray().Select(static name => CommandTable.Find(name.Span)?.Describe() ?? Reply.NullArray)])
            );
        }

        if (call.Is(1, "GETKEYS") && call.Count > 2)
        {
            var keys = CommandTable.Find(call[2].Span)?.KeysOf(call.From(2)).ToArray().Select(static key => Reply.Of(key)).ToArray();
            return new(keys is { Length: > 0 } ? Reply.Array(keys) : throw new RedisException("ERR The command has no key arguments"));
        }

        throw new RedisException($"ERR unknown subcommand '{call.Text(1)}'. Try COMMAND HELP.");
    }
}
