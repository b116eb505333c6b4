using System.Text.Json.Serialization;
using DistCache;

namespace WebApp;

/// <summary>The featured product.</summary>
/// <param name="Id">The product.</param>
/// <param name="PickedBy">The instance that has picked the product.</param>
/// <param name="Token">The fencing token of that instance. It is a string in JSON, because JavaScript would round it.</param>
internal sealed record Feature(
    string Id,
    string PickedBy,
    [property: JsonNumberHandling(JsonNumberHandling.WriteAsString | JsonNumberHandling.AllowReadingFromString)] long Token
);

/// <summary>Features another product every few seconds. It is a cluster singleton, so it runs on only one of the instances.</summary>
internal sealed class FeaturePicker(ClusterSingletonTerm term, IDistCache cache, DistCacheCluster cluster) : BackgroundService
{
    /// <summary>The name of the service in the cluster, and the key of its <see cref="Feature"/>.</summary>
    public const string Name = "featured-product";

    /// <summary>Short, so that a visitor soon sees the service move. The default of 30 s suits most applications better.</summary>
    public static readonly TimeSpan Lease = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(4);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(Interval);
        do
        {
            try
            {
                await cache.UpdateAsync<Feature>(Name, PickNext, cancellationToken: stoppingToken);
            }
            catch (DistCacheUnavailableException)
            {
                // Another instance has just failed. The product stays featured until the next round.
            }
        } while (await timer.WaitForNextTickAsync(stoppingToken));
    }

    private Feature PickNext(Feature? current)
    {
        // This process may have been paused while another instance took over. In SQL, this check is "WHERE token <= @token".
        if (current?.Token > term.Token)
        {
            // The exception ends this term. If the service starts again, it has a higher token.
            throw new InvalidOperationException("Another instance has picked the featured product under a later fencing token.");
        }

        var next = Database.Ids.SkipWhile(id => id != current?.Id).Skip(1).FirstOrDefault() ?? Database.Ids.First();
        return new Feature(next, ShopInstance.Self(cluster).NodeName, term.Token);
    }
}
