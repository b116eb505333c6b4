using DistCache.Entries;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Commands;

/// <summary>What tools ask about the storage of a key. The answers describe this cache, and none of the commands counts as a use.</summary>
internal static class ObjectCommands
{
    // The parts of a stored entry besides its key and its value. A test compares them with the storage's layout.
    private const int HeaderBytes = 32;
    private const int AbsoluteExpirationBytes = 6;
    private const int SlidingExpirationBytes = 12;

    public static readonly Command[] All =
    [
        Subcommands.Of("memory", new Command("usage", -3, MeasureAsync, 2, 2, 1)),
        Subcommands.Of(
            "object",
            About("encoding", static held => Reply.Of(held.Value is CollectionValue ? "listpack" : "raw")),
            About("refcount", static _ => Reply.One),
            About("idletime", static _ => Reply.Error("ERR OBJECT IDLETIME is not supported: DistCache keeps no idle time for a key")),
            About("freq", static _ => Reply.Error("ERR OBJECT FREQ is not supported: use the hot keys of the dashboard"))
        ),
    ];

    private static Command About(string name, Func<RedisEntry, Reply> describe) =>
        new(name, 3, call => InspectAsync(call, describe), 2, 2, 1);

    private static ValueTask<Reply> InspectAsync(CommandCall call, Func<RedisEntry, Reply> describe) =>
        call.Store.InspectAsync(call[2], held => held.Exists ? describe(held) : Reply.Null, isUse: false);

    /// <summary><c>MEMORY USAGE key [SAMPLES count]</c>. The length of a collection is known, so nothing is sampled.</summary>
    private static ValueTask<Reply> MeasureAsync(CommandCall call)
    {
        for (var i = 3; i < call.Count; i += 2)
        {
            if (!call.Is(i, "SAMPLES") || i + 1 == call.Count || call.Number(i + 1) < 0)
            {
                throw RedisException.Syntax;
            }
        }

        return InspectAsync(call, held => Reply.Of(HeaderBytes + BytesOf(held.Remaining) + call[2].Length + held.Value!.ToBytes().Length));
    }

    private static int BytesOf(RemainingTime remaining) =>
        (remaining.Absolute == RemainingTime.Unlimited.Absolute ? 0 : AbsoluteExpirationBytes)
        + (remaining.Window > 0 ? SlidingExpirationBytes : 0);
}
