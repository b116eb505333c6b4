using DistCache.Simulation.Locks;

namespace DistCache.Simulation.Deployments;

/// <summary>
/// The locks of an application. Each instance takes a lock when it starts, as for its migrations, and competes for a singleton and for a
/// lock that changes hands. Requests take locks that nobody holds, which may be refused during a fault but are never reported as held.
/// </summary>
internal sealed class LockCallers
{
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);
    private static readonly CacheLockOptions Short = new() { Lease = TimeSpan.FromSeconds(10) };

    /// <summary>After this time nothing is left of a lock, even if its release was lost or its acquisition arrived late.</summary>
    private static readonly TimeSpan Rest = 4 * Short.Lease;

    private readonly Deployment _deployment;
    private readonly Queue<(string Name, TimeSpan Since)> _released = [];
    private int _names;

    public LockCallers(Deployment deployment)
    {
        _deployment = deployment;
        Singleton = new Contenders(Simulation, "singleton", deployment.Shape.Lease);
        Turns = new Contenders(Simulation, "turns", Short.Lease, longestTerm: TimeSpan.FromSeconds(20));
        Simulation.Schedule(Pause, null, Request);
    }

    public Contenders Singleton { get; }

    public Contenders Turns { get; }

    /// <summary>The first lock call of each instance, when it has ended: its duration, and why it was refused.</summary>
    public Dictionary<Life, (TimeSpan Took, string? Refusal)> FirstCalls { get; } = [];

    private Simulation Simulation => _deployment.Simulation;

    public void Join(Instance instance)
    {
        instance.Cache.Started = () => Simulation.Observe(MigrateAsync(instance));
        Singleton.On(instance.Pod.Node);
        Turns.On(instance.Pod.Node);
    }

    /// <summary>Takes and releases a lock that nobody holds. Returns why that has failed, or null.</summary>
    public async Task<string?> TakeFreeLockAsync(Instance instance)
    {
        var isRested = _released.TryPeek(out var oldest) && oldest.Since + Rest < Simulation.Elapsed;
        var (name, start) = (isRested ? _released.Dequeue().Name : $"free{_names++}", Simulation.Elapsed);
        try
        {
            await using var held = await instance.Cache.Caches.Items.TryAcquireLockAsync(name, Short);
            if (held is null)
            {
                _deployment.Findings.Add(Cause.FalseNull, $"{instance} asked for {name} at {start.TotalSeconds:F3}, and got null.");
            }

            return held is null ? "The lock was reported as held." : null;
        }
        catch (DistCacheUnavailableException exception)
        {
            return exception.Message;
        }
        finally
        {
            _released.Enqueue((name, Simulation.Elapsed));
        }
    }

    private void Request()
    {
        if (Array.FindAll(_deployment.Platform.Running, static instance => instance.IsServing) is [_, ..] serving)
        {
            var instance = serving[Simulation.Random.Next(serving.Length)];
            Simulation.Schedule(TimeSpan.Zero, instance.Life, () => Simulation.Observe(TakeFreeLockAsync(instance)));
        }

        Simulation.Schedule(2 * Pause * Simulation.Random.NextDouble(), null, Request);
    }

    /// <summary>
    /// The call must succeed if the source lists the instance and all listed pods run. A cluster that is still within its time for the
    /// recovery from a fault may refuse it, as it may refuse any other lock.
    /// </summary>
    private async Task MigrateAsync(Instance instance)
    {
        var start = Simulation.Elapsed;
        var listed = _deployment.Service.AnswerFor(instance.Pod) ?? [];
        var members = Array.FindAll(_deployment.Platform.Running, other => listed.Contains(other.Pod.Address));
        var refusal = await TakeFreeLockAsync(instance);
        FirstCalls[instance.Life] = (Simulation.Elapsed - start, refusal);
        if (
            refusal is not null
            && members.Contains(instance)
            && members.Length == listed.Length
            && members.All(static member => !member.Life.IsOver)
            && instance.StoppingSince is null
            && _deployment.Troubles.FirstSince(TroubleKind.Any, start - Recovery.Limit) is null
        )
        {
            _deployment.Findings.Add(Cause.FirstLock, $"The first call on {instance} at {start.TotalSeconds:F3} failed: {refusal}");
        }
    }
}
