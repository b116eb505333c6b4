using System.Diagnostics;
using DistCache.Benchmarks.Fault;
using DistCache.Benchmarks.Fault.Deploy;
using DistCache.Benchmarks.Peers.Farm;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Benchmarks.Peers.Everyday;

/// <summary>What a process has used until a <see cref="Stopwatch"/> timestamp, and what the process holds then.</summary>
internal sealed record Footprint(long Timestamp, Usage Usage, long WorkingSetBytes, int Handles);

/// <summary>The application of "Getting started" without HTTP: a <see cref="DeployInstance"/> with Data Protection and HybridCache.</summary>
internal static class SiteInstance
{
    public static readonly string[] Command = ["peer", "site-instance"];

    public static void Serve(Arguments arguments)
    {
        var (setup, index) = (new DeploySetup(arguments), arguments.Number("index", 0));
        using var meter = new UsageMeter();
        using var redis = arguments.Has("redis") ? CreateRedisClient(arguments) : null;
        var builder = DeployInstance.CreateBuilder(arguments, setup, FaultNode.NameOf(index));
        builder.Services.AddDistCacheDataProtection();
        builder.Services.AddDistCacheHybridCache();
        using var host = builder.Build();
        host.Start();
        var instance = new DeployInstance(host.Services, setup, index);
        var (ours, theirs) = (new EverydayCalls(host.Services, meter), redis is null ? null : new EverydayCalls(redis, meter));
        DeployInstance.FollowOrders(host, DoAsync);

        async Task<object> DoAsync(DeployOrder order)
        {
            switch (order.Step)
            {
                case DeployStep.ReadFootprint:
                    return ReadFootprint(meter);
                case DeployStep.FillBothSides:
                    await Task.WhenAll(ours.FillAsync(), theirs!.FillAsync());
                    return true;
                case DeployStep.TakeTurn:
                    return (order.Turn!.Side == Side.Redis ? theirs! : ours).Run(order.Turn);
                default:
                    return await instance.DoAsync(order);
            }
        }
    }

    private static ServiceProvider CreateRedisClient(Arguments arguments) =>
        RedisSide
            .ClientServices(arguments.Text("redis", ""), arguments.Text("redis-certificate", ""))
            .AddHybridCache()
            .Services.BuildServiceProvider();

    private static Footprint ReadFootprint(UsageMeter meter)
    {
        using var process = Process.GetCurrentProcess();
        return new(Stopwatch.GetTimestamp(), meter.Read(), process.WorkingSet64, process.HandleCount);
    }
}
