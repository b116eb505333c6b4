namespace DistCache.Simulation.Deployments;

/// <summary>What a platform and its users do to an application, at random. Most events outlast their call, so they overlap.</summary>
internal sealed class DeploymentFaults(Deployment deployment)
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    private readonly List<ImportStall> _ambushes = [];
    private Split? _split;

    private Random Random => deployment.Simulation.Random;

    private Platform Platform => deployment.Platform;

    private Controller Controller => deployment.Controller;

    public void InjectOne()
    {
        if (Random.Next(2) == 0)
        {
            _ambushes.Add(new ImportStall(deployment, Between(1, 3)));
        }

        if (Random.Next(6) == 0)
        {
            var (host, isTotal) = (Random.Next(deployment.Shape.Hosts), Random.Next(2) == 0);
            deployment.FailSource(pod => isTotal || pod.Host == host, Between(5, 100));
        }

        var pod = Platform.Pods.Count > 0 ? Platform.Pods[Random.Next(Platform.Pods.Count)] : null;
        switch (Random.Next(11))
        {
            case 0:
                // The grace period is too short for the handoff, or a service of the application hangs until it is over.
                (Platform.GracePeriod, Platform.StopsHang) = Random.Next(2) == 0 ? (Between(0, 3), false) : (Between(5, 45), true);
                Controller.RollOut();
                break;
            case 1:
                Controller.RollOut(crashesAfter: Between(0.1, 20));
                deployment.Simulation.Schedule(Between(5, 90), null, Controller.RollBack);
                break;
            case 2:
                Controller.Scale(Random.Next(1, deployment.Shape.MostReplicas + 1));
                break;
            case 3 when Controller.Replicas > 1:
                Controller.Scale(Random.Next(1, Controller.Replicas), kills: true);
                break;
            case 4 when pod is not null:
                Platform.Kill(pod);
                break;
            case 5 or 6 when pod is not null:
                Platform.LoseHost(pod.Host, givenUpAfter: Between(5, 90));
                break;
            case 7 when pod?.Instance is { } instance:
                Platform.Stall(instance, Between(0.5, 3));
                deployment.Visitors.Hurry();
                break;
            case 8 or 9 when _split is not { IsHealed: false } && Platform.Running.Length > 1:
                BeginSplit();
                break;
            default:
                (Platform.GracePeriod, Platform.StopsHang) = (45 * Second, false);
                Controller.RollOut();
                break;
        }
    }

    /// <summary>No new fault begins, and the running faults end by themselves.</summary>
    public void End()
    {
        _ambushes.ForEach(static ambush => ambush.CallOff());
        (Platform.GracePeriod, Platform.StopsHang) = (45 * Second, false);
        Controller.RollBack();

        // The cluster waits for a volume that may return, so a StatefulSet gets all its pods back.
        if (deployment.Shape.HasDisks)
        {
            Controller.Scale(Controller.MostReplicas);
        }
    }

    private void BeginSplit()
    {
        var pods = Platform.Running.Select(static instance => instance.Pod).ToArray();
        Random.Shuffle(pods);
        _split = new Split(deployment, pods[..Random.Next(1, pods.Length)], (SourceInSplit)Random.Next(4), dropsAfter: Between(1, 30));
        deployment.Simulation.Schedule(Between(5, 200), null, _split.Heal);
        deployment.Visitors.Hurry();
    }

    private TimeSpan Between(double minimumSeconds, double mostSeconds) =>
        Second * (minimumSeconds + ((mostSeconds - minimumSeconds) * Random.NextDouble()));
}
