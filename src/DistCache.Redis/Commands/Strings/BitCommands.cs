using DistCache.Redis.Protocol;
using DistCache.Redis.Values;
using static DistCache.Redis.Commands.Command;

namespace DistCache.Redis.Commands;

/// <summary>Strings as arrays of bits. Bit 0 is the highest bit of the first byte.</summary>
internal static class BitCommands
{
    public static readonly Command[] All =
    [
        Reading("getbit", 3, GetAsync),
        Writing("setbit", 4, SetAsync),
        Reading("bitcount", -2, CountAsync),
        Reading("bitpos", -3, FindAsync),
        new("bitop", -4, CombineAsync, 2, -1, 1, IsWrite: true),
        Writing("bitfield", -2, BitFields.RunAsync),
        Reading("bitfield_ro", -2, BitFields.RunAsync),
    ];

    /// <summary>Reads the offset of a bit. Redis allows offsets below 2^32.</summary>
    public static long ReadOffset(ReadOnlySpan<byte> text, int unit = 1) =>
        CommandCall.TryParse(text, out var offset) && offset >= 0 && offset <= uint.MaxValue / unit
            ? offset * unit
            : throw new RedisException("ERR bit offset is not an integer or out of range");

    /// <summary>The bits beyond the end are 0.</summary>
    public static bool Get(ReadOnlySpan<byte> bytes, long offset) =>
        offset / 8 < bytes.Length && (bytes[(int)(offset / 8)] & MaskOf(offset)) != 0;

    public static void Set(byte[] bytes, long offset, bool isSet) =>
        bytes[offset / 8] = (byte)(isSet ? bytes[offset / 8] | MaskOf(offset) : bytes[offset / 8] & ~MaskOf(offset));

    private static int MaskOf(long offset) => 0x80 >> (int)(offset % 8);

    private static ValueTask<Reply> GetAsync(CommandCall call)
    {
        var offset = ReadOffset(call[2].Span);
        return call.Store.InspectAsync(call[1], held => Reply.Of(Get(StringCommands.BytesOf(held.Value).Span, offset)));
    }

    private static ValueTask<Reply> SetAsync(CommandCall call)
    {
        var offset = ReadOffset(call[2].Span);
        var isSet = call.Is(3, "1") || (call.Is(3, "0") ? false : throw new RedisException("ERR bit is not an integer or out of range"));
        return call.Store.UpdateAsync(call[1], held =>
        {
            var bytes = StringCommands.Pad(StringCommands.BytesOf(held.Value).Span, (offset / 8) + 1, call.Store.Memory);
            var wasSet = Get(bytes, offset);
            Set(bytes, offset, isSet);
            return (held.With(new StringValue(bytes)), Reply.Of(wasSet));
        });
    }

    /// <summary><c>BITCOUNT key [start end [BYTE|BIT]]</c></summary>
    private static ValueTask<Reply> CountAsync(CommandCall call) => call.Store.InspectAsync(call[1], held =>
        {
            if (!held.Exists)
            {
                return Reply.Zero;
            }

            var bytes = StringCommands.BytesOf(held.Value).Span;
            if (call.Count is 4 or 5 && (call.Number(2), call.Number(3)) is (< 0 and var from, var to) && from > to)
            {
                return Reply.Zero;
            }

            var (offset, end) = call.Count == 3 ? throw RedisException.Syntax : ReadRange(call, 2, bytes.Length);
            var count = 0;
            while (offset < end)
            {
                var isWholeByte = offset % 8 == 0 && offset + 8 <= end;
                count += int.PopCount(bytes[offset / 8] & (isWholeByte ? 0xFF : MaskOf(offset)));
                offset += isWholeByte ? 8 : 1;
            }

            return Reply.Of(count);
        });

    /// <summary><c>BITPOS key bit [start [end [BYTE|BIT]]]</c></summary>
    private static ValueTask<Reply> FindAsync(CommandCall call)
    {
        var isSet = call.Number(2) is (0 or 1) and var bit ? bit == 1 : throw new RedisException("ERR The bit argument must be 1 or 0.");
        return call.Store.InspectAsync(call[1], held =>
        {
            if (!held.Exists)
            {
                return Reply.Of(isSet ? -1 : 0);
            }

            var bytes = StringCommands.BytesOf(held.Value).Span;
            var (start, end) = ReadRange(call, 3, bytes.Length);
            for (var offset = start; offset < end; offset += bytes[offset / 8] == (isSet ? 0 : 0xFF) ? 8 - (offset % 8) : 1)
            {
                if (Get(bytes, offset) == isSet)
                {
                    return Reply.Of(offset);
                }
            }

            // Without a given end, the string counts as padded with zeros.
            return Reply.Of(!isSet && call.Count < 5 && start < end ? end : -1);
        });
    }

    /// <summary>The bits of a range, without <c>End</c>. As in Redis, a position before the string means the first position.</summary>
    private static (int Start, int End) ReadRange(CommandCall call, int at, int length)
    {
        if (call.Count > at + 3)
        {
            throw RedisException.Syntax;
        }

        var (from, to) = (at < call.Count ? call.Index(at) : 0, at + 1 < call.Count ? call.Index(at + 1) : -1);
        var unit = at + 2 < call.Count && call.IsFirstOf(at + 2, "BIT", "BYTE") ? 1 : 8;
        var units = 8 * length / unit;
        var (start, count) = Ranges.Cut(units, from, Math.Max(to, -units));
        return (start * unit, (start + count) * unit);
    }

    /// <summary><c>BITOP AND|OR|XOR|NOT target key…</c></summary>
    private static ValueTask<Reply> CombineAsync(CommandCall call)
    {
        (byte Initial, Func<int, int, int> Apply) operation = call.Word(1) switch
        {
            "AND" => (0xFF, static (left, right) => left & right),
            "OR" => (0, static (left, right) => left | right),
            "XOR" => (0, static (left, right) => left ^ right),
            "NOT" when call.Count == 4 => (0xFF, static (left, right) => left ^ right),
            "NOT" => throw new RedisException("ERR BITOP NOT must be called with a single source key."),
            _ => throw RedisException.Syntax,
        };
        return new SourceKeys(call, 3, call.Count - 3).StoreAsync(call[2], values =>
        {
            var sources = Array.ConvertAll(values, StringCommands.BytesOf);
            var result = StringCommands.Pad([], sources.Max(static source => source.Length), call.Store.Memory);

            // A shorter source counts as padded with zeros, so that AND leaves zeros beyond the shortest source.
            result.AsSpan(0, sources.Min(static source => source.Length)).Fill(operation.Initial);
            foreach (var source in sources)
            {
                var bytes = source.Span;
                for (var i = 0; i < bytes.Length; i++)
                {
                    result[i] = (byte)operation.Apply(result[i], bytes[i]);
                }
            }

            return (result.Length == 0 ? null : new StringValue(result), result.Length);
        });
    }
}
