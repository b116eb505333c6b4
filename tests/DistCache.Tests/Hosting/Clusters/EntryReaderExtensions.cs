using DistCache.Engine;
using DistCache.Entries;

namespace DistCache.Tests.Hosting;

internal static class EntryReaderExtensions
{
    /// <summary>Asks as a caller does that has not used the ticket before.</summary>
    public static bool IsCurrent(this IEntries entries, in EntryTicket ticket, long now)
    {
        var reportedRound = -1L;
        return entries.IsCurrent(ticket, now, ref reportedRound);
    }
}
