using System.Text;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Scripts;

/// <summary>Redis' conversions between replies and Lua values.</summary>
internal static class LuaReplies
{
    /// <summary>A reply is written recursively on a socket's thread. The limit also ends a table that contains itself.</summary>
    private const int MaximumDepth = 100;

    /// <summary>An item of a reply, which is copied once while its array is built.</summary>
    private const int ItemBytes = 96;

    public static LuaTable ToTable(ReadOnlySpan<ReadOnlyMemory<byte>> items)
    {
        var table = Sandbox.Hold(new LuaTable());
        for (var i = 0; i < items.Length; i++)
        {
            table[i + 1] = LuaText.Of(items[i].Span);
        }

        return table;
    }

    public static LuaTable Wrap(string field, LuaValue value) => new(0, 1) { [field] = value };

    /// <summary>The message of an error table; null for any other value.</summary>
    public static string? ErrorOf(LuaValue value) =>
        value.TryRead<LuaTable>(out var table) && table["err"].TryRead<string>(out var message) ? message : null;

    public static LuaValue ToLua(in Reply reply, bool isResp3) =>
        reply.Kind switch
        {
            ReplyKind.Null or ReplyKind.NullArray => isResp3 ? LuaValue.Nil : false,
            ReplyKind.Text => Wrap("ok", LuaText.Of(reply.Bytes.Span)),
            ReplyKind.Error => Wrap("err", LuaText.Of(reply.Bytes.Span)),
            ReplyKind.Number => reply.Number,
            ReplyKind.Double when isResp3 => Wrap("double", reply.Double),
            ReplyKind.Double => RespWriter.ToText(reply.Double),
            ReplyKind.Bulk => LuaText.Of(reply.Bytes.Span),
            ReplyKind.Map when isResp3 => Wrap("map", ToTable(reply.Items!, ReplyKind.Map, isResp3)),
            ReplyKind.Set when isResp3 => Wrap("set", ToTable(reply.Items!, ReplyKind.Set, isResp3)),
            _ => ToTable(reply.Items!, ReplyKind.Array, isResp3),
        };

    public static Reply ToReply(LuaValue value, int depth = 0)
    {
        var sandbox = Sandbox.Current;
        sandbox.Budget.Keep(ItemBytes + ((value.Reference as string)?.Length ?? 0));
        return value.Type switch
        {
            LuaValueType.String => Reply.Of(Encoding.Latin1.GetBytes(value.Read<string>())),
            LuaValueType.Number => Reply.Of((long)value.Number),
            LuaValueType.Boolean when value.ToBoolean() || sandbox.Calls.IsResp3 => Reply.Of(value.ToBoolean()),
            LuaValueType.Table when depth == MaximumDepth => throw sandbox.Budget.Exceed(
                $"depth ({MaximumDepth} nested tables in a reply)"
            ),
            LuaValueType.Table => FromTable(value.Read<LuaTable>(), depth + 1),
            _ => Reply.Null,
        };
    }

    private static LuaTable ToTable(Reply[] items, ReplyKind shape, bool isResp3)
    {
        var table = Sandbox.Hold(new LuaTable());
        for (var i = 0; i < items.Length; i++)
        {
            Sandbox.Current.Budget.Step();
            var key = shape == ReplyKind.Array ? i + 1 : ToLua(items[i], isResp3);
            table[key] = shape == ReplyKind.Set ? true : ToLua(items[shape == ReplyKind.Map ? ++i : i], isResp3);
        }

        return table;
    }

    private static Reply FromTable(LuaTable table, int depth)
    {
        Reply Convert(LuaValue item) => ToReply(item, depth);
        return ErrorOf(table) is { } error ? Line(ReplyKind.Error, error)
            : table["ok"].TryRead<string>(out var status) ? Line(ReplyKind.Text, status)
            : table["double"] is { Type: LuaValueType.Number } number ? Reply.Of(number.Number)
            : table["big_number"].TryRead<string>(out var digits) ? Line(ReplyKind.Bulk, digits)
            : table["verbatim_string"].Reference is LuaTable verbatim && IsVerbatim(verbatim) ? Convert(verbatim["string"])
            : table["map"].TryRead<LuaTable>(out var map)
                ? Reply.Map([.. map.Pairs.SelectMany(static pair => new[] { pair.Key, pair.Value }).Select(Convert)])
            : table["set"].TryRead<LuaTable>(out var set)
                ? new Reply(ReplyKind.Set, Items: [.. set.Pairs.Select(pair => Convert(pair.Key))])
            : Reply.Array([.. ItemsOf(table).Select(Convert)]);
    }

    private static bool IsVerbatim(LuaTable table) => table["format"].Reference is string && table["string"].Reference is string;

    private static IEnumerable<LuaValue> ItemsOf(LuaTable table)
    {
        for (var i = 1; table[i] is { IsNil: false } item; i++)
        {
            yield return item;
        }
    }

    private static Reply Line(ReplyKind kind, string text)
    {
        var line = LuaText.BeforeZero(text);
        Sandbox.Current.Budget.Keep(line.Length);
        var bytes = Encoding.Latin1.GetBytes(line);
        bytes.AsSpan().Replace((byte)'\r', (byte)' ');
        bytes.AsSpan().Replace((byte)'\n', (byte)' ');
        return new(kind, Bytes: bytes);
    }
}
