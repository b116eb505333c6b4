using DistCache.Entries;
using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>Expirations in the arguments of commands.</summary>
internal static class Lifetimes
{
    private const int Second = 1_000;

    public static bool IsOption(CommandCall call, int index) =>
        call.Is(index, "EX") || call.Is(index, "PX") || call.Is(index, "EXAT") || call.Is(index, "PXAT");

    /// <summary>Reads <c>EX</c>, <c>PX</c>, <c>EXAT</c> or <c>PXAT</c> with its number, and moves to the last of these arguments.</summary>
    public static bool TryRead(CommandCall call, ref int index, out RemainingTime? lifetime)
    {
        var (isSecond, isMoment) = (call.Is(index, "EX") || call.Is(index, "EXAT"), call.Is(index, "EXAT") || call.Is(index, "PXAT"));
        if ((!isSecond && !isMoment && !call.Is(index, "PX")) || index + 1 >= call.Count)
        {
            lifetime = null;
            return false;
        }

        lifetime = Of(call, ++index, isSecond ? Second : 1, isMoment);
        return true;
    }

    /// <summary>Converts an expiration argument to the time that remains from now.</summary>
    /// <param name="call">The command.</param>
    /// <param name="index">The position of the argument.</param>
    /// <param name="unit">Its unit in milliseconds.</param>
    /// <param name="isMoment">Whether the number is a Unix time instead of a duration.</param>
    public static RemainingTime Of(CommandCall call, int index, int unit, bool isMoment)
    {
        var number = call.Number(index);
        if (number <= 0 || number > (long.MaxValue / unit) - call.Store.Now)
        {
            throw new RedisException($"ERR invalid expire time in '{call.Command.Name}' command");
        }

        // A time in the past gives an entry that expires at once.
        return new RemainingTime(isMoment ? Math.Max(0, (number * unit) - call.Store.Now) : number * unit, 0, 0);
    }
}
