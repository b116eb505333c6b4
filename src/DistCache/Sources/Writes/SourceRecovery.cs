using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Sources;

/// <summary>Finishes the writes to databases that dead nodes began.</summary>
internal sealed class SourceRecovery(IEnumerable<ISource> sources, AbandonedWrites abandoned, TimeProvider time, ILogger logger)
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>Records may also arrive after their writer has gone, from a node that was away.</summary>
    private const int RoundsPerScan = 60;

    private readonly Dictionary<string, ISource> _sources = sources.ToDictionary(static source => source.Name);
    private readonly HashSet<string> _missing = [];

    public async Task RunAsync(CancellationToken stopping)
    {
        object? seen = null;
        for (var round = 0; !stopping.IsCancellationRequested; round++)
        {
            if (abandoned.Members is var members && (members != seen || round % RoundsPerScan == 0))
            {
                seen = members;
                FinishAbandoned(isLeaving: false);
            }

            await Task.Delay(Interval, time, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>The node is about to leave, and <see cref="RunAsync"/> has ended. From now on each caller waits for the database.</summary>
    public void BeginStop()
    {
        foreach (var source in _sources.Values)
        {
            source.Writer.Unfinished.BeginStop();
        }

        FinishAbandoned(isLeaving: true);
    }

    private void FinishAbandoned(bool isLeaving)
    {
        foreach (var (name, key) in abandoned.Find(isLeaving))
        {
            if (_sources.TryGetValue(name, out var source))
            {
                _ = source.Writer.Unfinished.FinishAsync(key);
            }
            else if (_missing.Add(name))
            {
                Log.SourceMissing(logger, name);
            }
        }
    }
}
