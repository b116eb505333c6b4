using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.ClusterTests;

/// <summary>The commands of a node that need HybridCache, which release 0.1 lacks.</summary>
/// <param name="cache">The cache.</param>
/// <param name="others">Does all other commands.</param>
internal sealed class HybridCommands(HybridCache cache, Func<Command, Reply, Task<Reply>> others)
{
    private const string Tag = "created";

    private int _factories;

    public async Task<Reply> DoAsync(Command command, Reply reply)
    {
        switch (command.Verb)
        {
            case Command.Create:
                var values = await Task.WhenAll(
                    command.Keys.Select(key => cache.GetOrCreateAsync(key, cancel => MakeAsync(command, cancel), tags: [Tag]).AsTask())
                );
                return reply with { Values = values };
            case Command.Replace:
                var forced = new HybridCacheEntryOptions
                {
                    Flags = HybridCacheEntryFlags.DisableLocalCache | HybridCacheEntryFlags.DisableDistributedCacheRead,
                };
                await Task.WhenAll(
                    command.Keys.Select(key => cache.GetOrCreateAsync(key, cancel => MakeAsync(command, cancel), forced, [Tag]).AsTask())
                );
                return reply;
            case Command.RemoveTag:
                await cache.RemoveByTagAsync(Tag);
                return reply;
            case Command.CountFactories:
                return reply with { Values = [$"{Volatile.Read(ref _factories)}"] };
            default:
                return await others(command, reply);
        }
    }

    private async ValueTask<string> MakeAsync(Command command, CancellationToken cancellationToken)
    {
        Interlocked.Increment(ref _factories);
        await Task.Delay(command.Sliding!.Value, cancellationToken);
        return command.Value!;
    }
}
