using System.Globalization;
using DistCache.Diagnostics;
using DistCache.Engine;
using DistCache.Routing;
using DistCache.Storage;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>
/// Notices if this node holds or answers much more or less than an average member for long. Each node judges only itself, by a few others that it draws each time, so the work does
/// not grow with the cluster. It is a hint: nothing else depends on it.
/// </summary>
internal sealed class ImbalanceDetector(ITopology topology, EntryStore store, TimeProvider time, ILogger logger)
{
    public static readonly TimeSpan Interval = TimeSpan.FromMinutes(1);

    /// <summary>For so long it must be out of balance, or in balance again. Deployments, restarts and bursts are shorter.</summary>
    public static readonly TimeSpan Patience = TimeSpan.FromMinutes(10);

    /// <summary>If an average member has fewer entries, or fewer reads in a minute, they say nothing: a few large or popular ones decide.</summary>
    public const int FewestThatTell = 10_000;

    private const int MembersAsked = 8;
    private const double Least = 0.8;
    private const double Most = 1.2;

    private readonly BackgroundTasks _tasks = new(time, logger);
    private long _lookups;
    private long? _differsSince;

    /// <summary>What this node had to hold and to do in the last minute.</summary>
    public NodeLoad Load { get; private set; }

    /// <summary>What this node has had more or less of than an average member for long; null if there is nothing.</summary>
    public string? Problem { get; private set; }

    public void Start() => _ = _tasks.RepeatAsync("ImbalanceDetector", Interval, CompareAsync);

    public void Stop() => _tasks.Stop();

    public async Task CompareAsync()
    {
        var statistics = store.Statistics;
        var lookups = statistics.Hits + statistics.Misses;
        Load = new NodeLoad(statistics.Entries, statistics.PayloadBytes, lookups - _lookups);
        _lookups = lookups;

        var view = topology.Current;
        var others = view.Owners.Where(member => !view.IsSelf(member) && topology.IsReachable(member)).ToArray();
        Random.Shared.Shuffle(others);
        var statuses = await Task.WhenAll(others.Take(MembersAsked).Select(member => topology.AskStatusAsync(member, eventsAfter: null)))
            .ConfigureAwait(false);
        Judge(view.RelativeLoadOf(view.Self), Load, [.. statuses.OfType<NodeStatus>().Select(static status => status.Load)]);
    }

    /// <param name="slots">How many times the slots of an average member this node owns.</param>
    /// <param name="own">What it has to hold and to do.</param>
    /// <param name="others">The same of some other members.</param>
    public void Judge(double slots, NodeLoad own, IReadOnlyCollection<NodeLoad> others)
    {
        var all = others.Append(own).ToList();
        var entries = all.Average(static load => load.Entries);
        var reads = all.Average(static load => load.Reads);
        var memoryUsed = entries < FewestThatTell ? 1 : own.Bytes / all.Average(static load => load.Bytes);
        var found = Describe((slots, "slots"), (memoryUsed, "memory"), (reads < FewestThatTell ? 1 : own.Reads / reads, "reads"));
        if ((found is null) == (Problem is null))
        {
            (Problem, _differsSince) = (found, null);
            return;
        }

        _differsSince ??= time.GetTimestamp();
        if (time.GetElapsedTime(_differsSince.Value) < Patience)
        {
            return;
        }

        (Problem, _differsSince) = (found, null);
        var name = topology.Current.Self.Name;
        if (found is not null)
        {
            Log.Unbalanced(logger, name, found);
        }
        else
        {
            Log.Balanced(logger, name);
        }
    }

    private static string? Describe(params ReadOnlySpan<(double Ratio, string What)> figures)
    {
        List<string> outside = [];
        foreach (var (ratio, what) in figures)
        {
            if (ratio is < Least or > Most)
            {
                outside.Add(string.Create(CultureInfo.InvariantCulture, $"{ratio:0.0#} times the {what}"));
            }
        }

        return outside.Count == 0 ? null : $"{string.Join(" and ", outside)} of an average member";
    }
}
