using DistCache.Redis.Protocol;

namespace DistCache.Redis.Scripts;

/// <summary>The library <c>redis</c>.</summary>
internal static class RedisFunctions
{
    public static readonly Library All = new()
    {
        { "call", static call => Run(call, raisesErrors: true) },
        { "pcall", static call => Run(call, raisesErrors: false) },
        { "error_reply", ErrorReply },
        { "status_reply", static call => LuaReplies.Wrap("ok", call.Text(0)) },
        { "sha1hex", static call => Script.HashOf(LuaText.ToBytes(LuaText.Of(call.Any(0)) ?? "").Span) },
        { "setresp", SetProtocol },
        { "replicate_commands", static _ => true },
        // The text is dropped: it may contain keys and values, which never go into the application's log.
        { "log", static LuaValue[] (_) => [] },
        { "LOG_DEBUG", 0 },
        { "LOG_VERBOSE", 1 },
        { "LOG_NOTICE", 2 },
        { "LOG_WARNING", 3 },
    };

    private static LuaValue Run(LibraryCall call, bool raisesErrors)
    {
        var calls = Sandbox.Current.Calls;
        var reply = calls.Run(call.Values);
        var value = LuaReplies.ToLua(reply, calls.IsResp3);
        return raisesErrors && reply.Kind == ReplyKind.Error ? throw new ScriptError(value) : value;
    }

    /// <summary>The first of several words is the error code. A single word gets the code <c>ERR</c>.</summary>
    private static LuaValue ErrorReply(LibraryCall call)
    {
        var message = call.Text(0) is ['-', .. var rest] ? rest : call.Text(0);
        return LuaReplies.Wrap("err", message.Contains(' ', StringComparison.Ordinal) ? message : $"ERR {message}");
    }

    private static LuaValue[] SetProtocol(LibraryCall call)
    {
        Sandbox.Current.Calls.IsResp3 = call.Integer(0) is (2 or 3) and var version
            ? version == 3
            : throw new ScriptError(LuaReplies.Wrap("err", "ERR RESP version must be 2 or 3."));
        return [];
    }
}
