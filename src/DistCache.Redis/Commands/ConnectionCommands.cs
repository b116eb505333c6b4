using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>What clients ask about their connection.</summary>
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
                : call.Client.IsOnlySubscriber ? Reply.Array([Reply.Of("pong"), call.Count == 2 ? Reply.Of(call[1]) : Reply.Of("")])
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
        Subcommands.Of(
            "client",
            new("id", 2, static call => new(Reply.Of(call.Client.Id))),
            new("getname", 2, static call => new(call.Client.Name is { Length: > 0 } name ? Reply.Of(name) : Reply.Null)),
            new("setname", 3, SetName),
            new("list", -2, ClientList.RunAsync),
            new("unblock", -3, UnblockAsync),
            new("setinfo", 4, AcceptLibrary),
            new("no-evict", 3, AcceptSwitch),
            new("no-touch", 3, AcceptSwitch)
        ),
    ];

    private static async ValueTask<Reply> HelloAsync(CommandCall call)
    {
        var client = call.Client;
        var version = client.IsResp3 ? 3L : 2;
        var name = client.Name;
        if (call.Count > 1 && !CommandCall.TryParse(call[1].Span, out version))
        {
            throw new RedisException("ERR Protocol version is not an integer or out of range");
        }

        if (version is not (2 or 3))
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
                name = NameOf(call, ++i);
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

        (client.IsResp3, client.Name) = (version == 3, name);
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
            Reply.Of(ServerCommands.ModeOf(call)),
            Reply.Of("role"),
            Reply.Of("master"),
            Reply.Of("modules"),
            Reply.Empty,
        ]);
    }

    /// <summary><c>CLIENT UNBLOCK id [TIMEOUT | ERROR]</c></summary>
    private static async ValueTask<Reply> UnblockAsync(CommandCall call)
    {
        if (call.Count > 4)
        {
            throw new RedisException($"ERR unknown subcommand or wrong number of arguments for '{call.Text(1)}'. Try CLIENT HELP.");
        }

        var withError = call.Is(3, "ERROR");
        if (call.Count == 4 && !withError && !call.Is(3, "TIMEOUT"))
        {
            throw new RedisException("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        }

        var (port, id) = (call.Client.Port, call.Number(2));
        var unblocking = port.Options.SingleServer
            ? port.Shared.Clients.UnblockAsync(id, withError)
            : port.Blocked.UnblockAsync(id, withError);
        return Reply.Of(await unblocking.ConfigureAwait(false));
    }

    private static ValueTask<Reply> SetName(CommandCall call)
    {
        call.Client.Name = NameOf(call, 2);
        return new(Reply.Ok);
    }

    private static string NameOf(CommandCall call, int index) =>
        call[index].Span.ContainsAnyExceptInRange((byte)'!', (byte)'~')
            ? throw new RedisException("ERR Client names cannot contain spaces, newlines or special characters.")
            : call.Text(index);

    private static ValueTask<Reply> AcceptLibrary(CommandCall call) =>
        call.Is(2, "LIB-NAME") || call.Is(2, "LIB-VER")
            ? new(Reply.Ok)
            : throw new RedisException($"ERR Unrecognized option '{call.Text(2)}'");

    private static ValueTask<Reply> AcceptSwitch(CommandCall call) =>
        call.Is(2, "ON") || call.Is(2, "OFF") ? new(Reply.Ok) : throw RedisException.Syntax;
}
