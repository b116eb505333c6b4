using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Routing;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Replication;

/// <summary>
/// Lets a node into its cluster whose wall clock was more than a day ahead and has been set right. Its hybrid clock never goes back by itself,
/// so the other nodes would reject it until they have reached that time. Its entries have versions of the future, which no later write could
/// replace: the node drops them and starts again with the present time.
/// </summary>
/// <remarks>
/// A wall clock that is set back by mistake looks the same. So this waits until the node is alone, seeds reject it, and the clock has been like
/// that for <see cref="RoundsToBelieve"/> seconds.
/// </remarks>
internal sealed class ClockCorrection(
    RoutingManager routingManager,
    SplitBrainResolver splitBrain,
    EntryStore store,
    HybridClock clock,
    Func<bool> isRejected,
    BackgroundTasks tasks,
    ILogger logger
)
{
    private const int RoundsToBelieve = 10;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private int _rounds;

    public void Start() => tasks.Repeat(nameof(ClockCorrection), Interval, Look);

    private void Look()
    {
        _rounds =
            clock.IsTooFarAhead(clock.Current) && !DepartedMembers.OthersIn(routingManager.Members).Any() && isRejected() ? _rounds + 1 : 0;
        if (_rounds >= RoundsToBelieve)
        {
            _rounds = 0;
            var entries = store.Statistics.Entries;
            clock.Reset();
            splitBrain.ResetAndRejoin([]);
            Log.ClockCorrected(logger, entries, routingManager.Members.Self.Record.Identity);
        }
    }
}
