using System.Text;
using DistCache.Entries;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>What clients ask about the server.</summary>
internal static class ServerCommands
{
    private static readonly Command AboutCommands = Subcommands.Of(
        "command",
        new("count", 2, static _ => new(Reply.Of(CommandTable.All.Count()))),
        new("docs", -2, static _ => new(Reply.Map([]))),
        new("info", -2, Describe),
        new("list", -2, ListNames),
        new("getkeys", -3, FindKeys)
    );

    public static readonly Command[] All =
    [
        Subcommands.Of(
            "config",
            new("get", -3, ReadSettings),
            new("set", -4, Refuse),
            new("rewrite", 2, Refuse),
            new("resetstat", 2, Refuse)
        ),
        new("info", -1, InfoAsync),
        new("time", 1, ReadTime),
        AboutCommands with
        {
            Arity = -1,
            Run = static call => call.Count == 1 ? Describe(call) : AboutCommands.Run(call),
        },
    ];

    public static string ModeOf(CommandCall call) => call.Client.Port.Options.SingleServer ? "standalone" : "cluster";

    private static ValueTask<Reply> Refuse(CommandCall call) =>
        throw new RedisException("ERR the options of DistCache are set in the application, not by CONFIG");

    /// <summary>Clients ask for a few settings to learn what the server can do.</summary>
    private static ValueTask<Reply> ReadSettings(CommandCall call)
    {
        var (port, memory) = (call.Client.Port, call.Node.Options.Memory);
        (string Name, string Value)[] settings =
        [
            ("databases", "1"),
            ("timeout", "0"),
            ("save", ""),
            ("appendonly", "no"),
            ("slave-read-only", "yes"),
            ("replica-read-only", "yes"),
            ("notify-keyspace-events", ""),
            ("cluster-enabled", port.Options.SingleServer ? "no" : "yes"),
            ("port", $"{port.Port}"),
            ("maxclients", $"{port.Options.MaximumConnections}"),
            ("maxmemory", $"{call.Node.Topology.ReadStatistics().LimitBytes}"),
            ("maxmemory-clients", $"{port.Options.BufferBytes}"),
            ("maxmemory-policy", PolicyOf(memory.Eviction)),
            ("proto-max-bulk-len", $"{memory.MaximumValueBytes}"),
        ];
        GlobPattern[] patterns = [.. Enumerable.Range(2, call.Count - 2).Select(i => PatternOf(call, i))];
        var found = settings.Where(setting => patterns.Any(pattern => Matches(pattern, setting.Name)));
        return new(Reply.Map([.. found.SelectMany(static setting => new[] { Reply.Of(setting.Name), Reply.Of(setting.Value) })]));
    }

    /// <summary>A pattern of names, which match in any case.</summary>
    private static GlobPattern PatternOf(CommandCall call, int index) => new(Encoding.UTF8.GetBytes(call.Text(index).ToUpperInvariant()));

    private static bool Matches(GlobPattern pattern, string name) => pattern.Matches(Encoding.UTF8.GetBytes(name.ToUpperInvariant()));

    private static string PolicyOf(Eviction eviction) =>
        eviction switch
        {
            Eviction.None => "noeviction",
            Eviction.Lfu => "allkeys-lfu",
            _ => "allkeys-lru",
        };

    private static async ValueTask<Reply> InfoAsync(CommandCall call)
    {
        bool Names(string word) => Enumerable.Range(1, call.Count - 1).Any(i => call.Is(i, word));
        var wantsAll = call.Count == 1 || Names("default") || Names("all") || Names("everything");
        var (port, view, node) = (call.Client.Port, call.Node.Topology.Current, call.Node.Topology.ReadStatistics());
        var counting = port.Options.SingleServer && (wantsAll || Names("clients")) ? port.Shared.Clients.CountAsync() : null;
        var keys =
            wantsAll || Names("keyspace")
                ? await port.Keys.EstimateAsync(view, KeyspaceCommands.CountedOwners(call, view)).ConfigureAwait(false)
                : 0;
        var (connected, blocked) = counting is null ? (port.Connections, port.Blocked.Count) : await counting.ConfigureAwait(false);
        (string Name, string[] Lines)[] sections =
        [
            (
                "Server",
                [
                    $"redis_version:{ConnectionCommands.Version}",
                    $"redis_mode:{ModeOf(call)}",
                    "server_name:distcache",
                    $"run_id:{port.Map.IdOf(view.Self)}",
                ]
            ),
            ("Clients", [$"connected_clients:{connected}", $"blocked_clients:{blocked}"]),
            (
                "Memory",
                [
                    $"used_memory:{(view.Self.IsClient ? node.UsedBytes : node.EntryBytes)}",
                    $"maxmemory:{(view.Self.IsClient ? node.LimitBytes : node.EntryLimitBytes)}",
                    $"maxmemory_policy:{PolicyOf(call.Node.Options.Memory.Eviction)}",
                    $"mem_clients_normal:{port.Buffers.UsedBytes}",
                    $"mem_commands:{port.Commands.UsedBytes}",
                    $"mem_commands_limit:{port.Commands.LimitBytes}",
                    $"mem_commands_waiting:{port.Commands.WaitingCount}",
                ]
            ),
            ("Persistence", ["loading:0"]),
            ("Replication", ["role:master", "connected_slaves:0"]),
            ("Cluster", [$"cluster_enabled:{(port.Options.SingleServer ? 0 : 1)}"]),
            ("Keyspace", keys > 0 ? [$"db0:keys={keys},expires=0,avg_ttl=0"] : []),
        ];
        var texts = sections
            .Where(section => wantsAll || Names(section.Name))
            .Select(static section => string.Join("\r\n", [$"# {section.Name}", .. section.Lines, ""]));
        return Reply.Of(string.Join("\r\n", texts));
    }

    private static ValueTask<Reply> ReadTime(CommandCall call)
    {
        var (seconds, rest) = Math.DivRem(call.Store.Now, 1_000);
        return new(Reply.Array([Reply.Of($"{seconds}"), Reply.Of($"{rest * 1_000}")]));
    }

    private static ValueTask<Reply> Describe(CommandCall call)
    {
        var commands = call.Count > 2 ? call.From(2).ToArray().Select(static name => CommandTable.Find(name.Span)) : CommandTable.All;
        return new(Reply.Array([.. commands.Select(static command => command?.Describe() ?? Reply.Null)]));
    }

    private static ValueTask<Reply> ListNames(CommandCall call)
    {
        var pattern =
            call.Count == 2 ? null
            : call.Count == 5 && call.Is(2, "FILTERBY") && call.Is(3, "PATTERN") ? PatternOf(call, 4)
            : throw RedisException.Syntax;
        var found = CommandTable.All.Where(command => pattern is null || Matches(pattern, command.Name));
        return new(Reply.Array([.. found.Select(static command => Reply.Of(command.Name))]));
    }

    private static ValueTask<Reply> FindKeys(CommandCall call) =>
        CommandTable.Find(call[2].Span) switch
        {
            null => throw new RedisException("ERR Invalid command specified"),
            var command when !(command.FindSubcommand(call.From(2)) ?? command).HasKeys => throw new RedisException(
                "ERR The command has no key arguments"
            ),
            var command when command.Takes(call.From(2)) => new(Reply.Array(command.KeysOf(call.From(2)).ToArray())),
            _ => throw new RedisException("ERR Invalid number of arguments specified for command"),
        };
}
