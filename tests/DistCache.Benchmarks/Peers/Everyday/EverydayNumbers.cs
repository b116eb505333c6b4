using DistCache.Benchmarks.Fault.Deploy;
using DistCache.Benchmarks.Peers.Farm;

namespace DistCache.Benchmarks.Peers.Everyday;

/// <summary>
/// The network round trips that a call waits for, beside Redis. The unit is the time of one set in Redis over the same delayed network.
/// <code>peer everyday nodes=3,10,20 rates=2,20 delay=3 rounds=7 seconds=4 warmup=2 calls=object,popular,any,session,set</code>
/// </summary>
internal sealed class EverydayNumbers(Arguments arguments)
{
    /// <summary>The calls a second of all instances together, since they share this machine with their JIT compilers.</summary>
    private const int WarmUpRate = 200;

    /// <summary>The calls of one instance for each second of the argument <c>warmup</c>.</summary>
    private const int WarmUpCalls = 40;

    /// <summary>The nodes get no calls during Redis' turn. That pause is not part of the load, so the first calls after it are not timed.</summary>
    private const int LeadInSeconds = 1;

    private readonly int[] _rates = arguments.Numbers("rates", [2, 20], minimum: 1, maximum: 10_000);
    private readonly int _delayMilliseconds = arguments.Number("delay", 3, minimum: 1, maximum: 20);
    private readonly int _rounds = arguments.Number("rounds", 7, minimum: 1, maximum: 25);
    private readonly int _seconds = arguments.Number("seconds", 4, minimum: 1, maximum: 60);
    private readonly int _warmUpSeconds = arguments.Number("warmup", 2, maximum: 60);
    private readonly CallKind[] _kinds = arguments.Choices<CallKind>("calls");

    /// <summary>Redis always gets sets, because a set is the unit.</summary>
    private CallKind[] RedisKinds => [.. _kinds.Union([CallKind.Set])];

    public static async Task RunAsync(Arguments arguments)
    {
        arguments.AllowOnly("nodes", "rates", "delay", "rounds", "seconds", "warmup", "calls");
        var numbers = new EverydayNumbers(arguments);
        var nodeCounts = arguments.Numbers("nodes", [3, 10, 20], minimum: 2, maximum: 32);
        Console.WriteLine("Round trips that a call waits for, as the median of the rounds' means. Both sides use TLS.");
        Console.WriteLine(
            $"Pooled: a round had fewer than {SideRounds.FewestCallsInRound} such calls, so the figure is the mean of all calls."
        );
        foreach (var nodes in nodeCounts)
        {
            await numbers.MeasureClusterAsync(nodes);
        }
    }

    private async Task MeasureClusterAsync(int nodes)
    {
        var setup = new DeploySetup(new([$"delay={_delayMilliseconds}"]));
        using var redis = new FarmRedis();
        await redis.StartAsync(RedisShape.Single, primaries: 1, usesTls: true);
        using var relay = new DelayRelay(setup.Delay) { IsolatesConnections = true };
        string[] redisWords = [$"redis=127.0.0.1:{relay.Forward(redis.ClientPort)}", $"redis-certificate={redis.CertificateHash}"];
        await using var platform = new DeployPlatform(setup) { Command = [.. SiteInstance.Command, .. redisWords] };
        await platform.GrowSlowlyAsync(nodes);
        await platform.Running[0].AskAsync<bool>(new(DeployStep.FillBothSides));
        await WarmUpAsync(platform);
        foreach (var rate in _rates)
        {
            var (ours, theirs) = (new SideRounds(), new SideRounds());
            for (var round = 0; round < _rounds; round++)
            {
                ours.Add(await TakeTurnAsync(platform, new(Side.DistCache, _kinds, rate, _seconds, LeadInSeconds)));

                // Each kind of call takes a fixed number of round trips to Redis, so half as many samples do.
                theirs.Add(await TakeTurnAsync(platform, new(Side.Redis, RedisKinds, rate, _seconds / 2.0)));
            }

            Console.WriteLine(
                $"\n{nodes} nodes, {rate} calls/s on each, {_delayMilliseconds} ms each way, {_rounds} rounds of {_seconds} s"
            );
            Print(ours, theirs);
        }
    }

    private async Task WarmUpAsync(DeployPlatform platform)
    {
        // The first calls compile much code, so the instances make them in turn.
        foreach (var pod in platform.Running)
        {
            foreach (var side in Enum.GetValues<Side>())
            {
                await pod.AskAsync<TurnResult>(new(DeployStep.TakeTurn, Turn: new(side, RedisKinds, WarmUpCalls, Seconds: 0.5)));
            }
        }

        foreach (var kind in RedisKinds)
        {
            // Each instance has to read each popular key several times.
            var calls = (kind is CallKind.Object or CallKind.Popular ? 2 : 1) * _warmUpSeconds * WarmUpCalls;
            var rate = Math.Min(WarmUpCalls, WarmUpRate / platform.Running.Length);
            foreach (var side in Enum.GetValues<Side>())
            {
                var results = await TakeTurnAsync(platform, new(side, [kind], rate, (double)calls / rate));
                if (Faults.Sum(results.Select(static result => result.Faults)) is { Count: > 0 } faults)
                {
                    Console.WriteLine($"Warm-up of {side}, {Describe(kind)}: {faults}");
                }
            }
        }
    }

    private static Task<TurnResult[]> TakeTurnAsync(DeployPlatform platform, Turn turn) =>
        platform.AskAllAsync<TurnResult>(new(DeployStep.TakeTurn, Turn: turn));

    private void Print(SideRounds ours, SideRounds theirs)
    {
        var unit = theirs.LatencyOf(CallKind.Set).Milliseconds;
        Console.WriteLine("| call | DistCache | Redis | calls of DistCache | calls of Redis |\n|---|---|---|---|---|");
        foreach (var kind in _kinds)
        {
            var (our, their) = (ours.LatencyOf(kind), theirs.LatencyOf(kind));
            Console.WriteLine(
                $"| {Describe(kind)} | {our.Milliseconds / unit:F2} | {their.Milliseconds / unit:F2} | {our.Basis} | {their.Basis} |"
            );
        }

        Console.WriteLine(
            double.IsNaN(unit) ? "No set in Redis was timed. Raise rounds or seconds." : $"Unit: {unit:F2} ms for a set in Redis"
        );
        Console.WriteLine(
            $"DistCache: {ours.Faults}; each node {ours.CallsPerSecond:F1} calls/s, "
                + $"{ours.MessagesPerSecond:F1} messages/s, {ours.ShareOfCore:P1} of a core"
        );
        Console.WriteLine($"Redis: {theirs.Faults}; each client {theirs.CallsPerSecond:F1} calls/s");
    }

    private static string Describe(CallKind kind) =>
        kind switch
        {
            CallKind.Object => "a popular object of `HybridCache`",
            CallKind.Popular => "a popular entry of `IDistributedCache`",
            CallKind.Any => "any entry",
            CallKind.Session => "a session: get and refresh",
            CallKind.Set => "a set",
            _ => throw new ArgumentOutOfRangeException(nameof(kind)),
        };
}
