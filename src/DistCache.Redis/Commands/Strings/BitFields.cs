using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary><c>BITFIELD key [GET type offset | SET type offset value | INCRBY type offset by | OVERFLOW WRAP|SAT|FAIL]…</c></summary>
internal static class BitFields
{
    private enum Verb
    {
        Get,
        Set,
        Increment,
    }

    private enum Overflow
    {
        Wrap,
        Saturate,
        Fail,
    }

    public static ValueTask<Reply> RunAsync(CommandCall call)
    {
        var steps = ReadSteps(call);
        var writtenBits = steps.Where(static step => step.Verb != Verb.Get).Max(static step => (long?)step.Field.Offset + step.Field.Bits);
        if (writtenBits is null)
        {
            return call.Store.InspectAsync(call[1], held =>
            {
                var bytes = StringCommands.BytesOf(held.Value);
                return Reply.Array([.. steps.Select(step => Reply.Of(step.Field.Read(bytes.Span)))]);
            });
        }

        if (!call.Command.IsWrite)
        {
            throw new RedisException("ERR BITFIELD_RO only supports the GET subcommand");
        }

        return call.Store.UpdateAsync(call[1], held =>
        {
            var bytes = StringCommands.Pad(StringCommands.BytesOf(held.Value).Span, (writtenBits.Value + 7) / 8, call.Store.Memory);
            var replies = Reply.Array([.. steps.Select(step => step.Run(bytes))]);
            return (held.With(new StringValue(bytes)), replies);
        });
    }

    private static List<Step> ReadSteps(CommandCall call)
    {
        var (steps, overflow) = (new List<Step>(), Overflow.Wrap);
        for (var i = 2; i < call.Count; i++)
        {
            switch (call.Word(i))
            {
                case "GET" when i + 2 < call.Count:
                    steps.Add(new Step(Verb.Get, Field.Parse(call[++i].Span, call[++i].Span), 0, overflow));
                    break;
                case "SET" or "INCRBY" when i + 3 < call.Count:
                    var verb = call.Is(i, "SET") ? Verb.Set : Verb.Increment;
                    steps.Add(new Step(verb, Field.Parse(call[++i].Span, call[++i].Span), call.Number(++i), overflow));
                    break;
                case "OVERFLOW" when i + 1 < call.Count:
                    overflow = call.Word(++i) switch
                    {
                        "WRAP" => Overflow.Wrap,
                        "SAT" => Overflow.Saturate,
                        "FAIL" => Overflow.Fail,
                        _ => throw new RedisException("ERR Invalid OVERFLOW type specified"),
                    };
                    break;
                default:
                    throw RedisException.Syntax;
            }
        }

        return steps;
    }

    /// <summary>An integer within a string, with its highest bit first.</summary>
    private readonly record struct Field(bool IsSigned, int Bits, long Offset)
    {
        public long Maximum => (long)((1UL << (IsSigned ? Bits - 1 : Bits)) - 1);

        public long Minimum => IsSigned ? ~Maximum : 0;

        /// <summary>A type is <c>i</c> or <c>u</c> with the number of bits. An offset after <c>#</c> counts fields of that type.</summary>
        public static Field Parse(ReadOnlySpan<byte> type, ReadOnlySpan<byte> offset)
        {
            var isSigned = type.StartsWith("i"u8);
            if (
                !(isSigned || type.StartsWith("u"u8))
                || !CommandCall.TryParse(type[1..], out var bits)
                || bits < 1
                || bits > (isSigned ? 64 : 63)
            )
            {
                throw new RedisException(
                    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
                );
            }

            return new(
                isSigned,
                (int)bits,
                offset.StartsWith("#"u8) ? BitCommands.ReadOffset(offset[1..], (int)bits) : BitCommands.ReadOffset(offset)
            );
        }

        public long Read(ReadOnlySpan<byte> bytes)
        {
            var number = IsSigned && BitCommands.Get(bytes, Offset) ? -1L : 0;
            for (var bit = 0; bit < Bits; bit++)
            {
                number = (number << 1) | (BitCommands.Get(bytes, Offset + bit) ? 1L : 0);
            }

            return number;
        }

        public void Write(byte[] bytes, Int128 number)
        {
            for (var bit = 0; bit < Bits; bit++)
            {
                BitCommands.Set(bytes, Offset + bit, ((number >> (Bits - 1 - bit)) & 1) == 1);
            }
        }
    }

    private readonly record struct Step(Verb Verb, Field Field, long Number, Overflow Overflow)
    {
        public Reply Run(byte[] bytes)
        {
            var old = Field.Read(bytes);
            if (Verb == Verb.Get)
            {
                return Reply.Of(old);
            }

            // Redis takes a negative value for an unsigned field as a very large value.
            var wanted =
                Verb == Verb.Increment ? (Int128)old + Number
                : Field.IsSigned ? (Int128)Number
                : unchecked((ulong)Number);
            var nearest = Int128.Clamp(wanted, Field.Minimum, Field.Maximum);
            if (nearest != wanted && Overflow == Overflow.Fail)
            {
                return Reply.Null;
            }

            Field.Write(bytes, Overflow == Overflow.Saturate ? nearest : wanted);
            return Reply.Of(Verb == Verb.Set ? old : Field.Read(bytes));
        }
    }
}
