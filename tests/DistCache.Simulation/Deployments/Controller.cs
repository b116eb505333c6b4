namespace DistCache.Simulation.Deployments;

/// <summary>Creates and terminates pods until they match the wanted number and version, as a Deployment or a StatefulSet does.</summary>
internal sealed class Controller
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly Simulation _simulation;
    private readonly Shape _shape;
    private readonly Platform _platform;
    private Release _lastSound = new(1);
    private int _releases = 1;
    private int _ordinals;

    public Controller(Simulation simulation, Shape shape, Platform platform)
    {
        (_simulation, _shape, _platform) = (simulation, shape, platform);
        (Replicas, MostReplicas, Release) = (shape.Replicas, shape.Replicas, _lastSound);
        simulation.Schedule(TimeSpan.Zero, null, Reconcile);
    }

    public int Replicas { get; private set; }

    public int MostReplicas { get; private set; }

    public Release Release { get; private set; }

    /// <summary>Exactly the wanted pods exist, and all are ready.</summary>
    public bool IsDone => _platform.Pods.Count == Replicas && _platform.Pods.All(pod => pod.IsReady && pod.Release == Release);

    private List<Pod> Active => [.. _platform.Pods.Where(static pod => !pod.IsTerminating)];

    public void RollOut(TimeSpan? crashesAfter = null)
    {
        Release = new Release(++_releases, crashesAfter);
        _lastSound = crashesAfter is null ? Release : _lastSound;
        Note($"rolls out {Release}");
    }

    /// <summary>Returns to the last version that does not crash.</summary>
    public void RollBack()
    {
        Release = _lastSound;
        Note($"rolls back to {Release}");
    }

    /// <summary>Sets the number of instances. The surplus gets SIGKILL at once, or else SIGTERM soon.</summary>
    public void Scale(int replicas, bool kills = false)
    {
        Note($"scales to {replicas}");
        (Replicas, MostReplicas) = (replicas, Math.Max(MostReplicas, replicas));
        if (kills)
        {
            Array.ForEach(Surplus(Active), _platform.Kill);
        }
    }

    private static bool IsCrashing(Pod pod) => pod is { IsReady: false, Restarts: > 0 };

    private void Reconcile()
    {
        if (_shape.HasDisks)
        {
            ReconcileStatefulSet();
        }
        else
        {
            ReconcileDeployment();
        }

        _simulation.Schedule(Interval, null, Reconcile);
    }

    /// <summary>A ready pod of an old version stops only when a further pod is ready.</summary>
    private void ReconcileDeployment()
    {
        Array.ForEach(Surplus(Active.FindAll(pod => pod.Release == Release)), _platform.Terminate);
        foreach (var pod in Active.Where(pod => pod.Release != Release))
        {
            if (IsCrashing(pod) || Active.Count(other => other != pod && other.IsReady) >= Replicas)
            {
                _platform.Terminate(pod);
            }
        }

        var missing = Math.Min(Replicas - Active.Count(pod => pod.Release == Release), Replicas + _shape.Surge - Active.Count);
        for (var i = 0; i < missing; i++)
        {
            _platform.Create(_ordinals++, Release, needsPeer: true);
        }
    }

    /// <summary>Missing pods start in parallel. An update replaces one pod at a time, from the highest ordinal down.</summary>
    private void ReconcileStatefulSet()
    {
        Array.ForEach(Surplus(Active), _platform.Terminate);
        foreach (var ordinal in Enumerable.Range(0, Replicas).Except([.. _platform.Pods.Select(static pod => pod.Ordinal)]))
        {
            _platform.Create(ordinal, Release, needsPeer: false);
        }

        var old = Active.FindAll(pod => pod.Release != Release);
        old.FindAll(IsCrashing).ForEach(_platform.Terminate);
        if (_platform.Pods.All(static pod => pod.IsReady) && old.MaxBy(static pod => pod.Ordinal) is { } next)
        {
            _platform.Terminate(next);
        }
    }

    private Pod[] Surplus(List<Pod> pods)
    {
        if (_shape.HasDisks)
        {
            return [.. pods.Where(pod => pod.Ordinal >= Replicas)];
        }

        return pods.Count <= Replicas
            ? []
            : [.. pods.OrderByDescending(static pod => pod.IsReady).ThenBy(_ => _simulation.Random.Next()).Skip(Replicas)];
    }

    private void Note(string what) => _simulation.Trace.Write(_simulation.Elapsed, "deploy", what);
}
