namespace DistCache.Benchmarks.Fault.Deploy;

internal enum DeployEvent
{
    /// <summary>One new instance after another starts. When it is ready, an old instance stops.</summary>
    Rolling,

    /// <summary>All new instances start at once. When they are ready, all old instances stop at once.</summary>
    BlueGreen,

    /// <summary>Half of the instances stop at once.</summary>
    ScaleIn,
}

/// <summary>The arguments of <see cref="DeployNumbers"/>. Its instances get them too.</summary>
internal sealed class DeploySetup(Arguments arguments)
{
    public static readonly string[] Names = ["event", "nodes", "layout", "keys", "bytes", "delay", "grace", "writes", "megabytes"];

    public string[] Words => arguments.Words;

    public DeployEvent Event { get; } =
        !arguments.Has("event") ? DeployEvent.Rolling
        : arguments.Choices<DeployEvent>("event") is [var one] ? one
        : throw new UsageException("event is a list; expected one event.");

    public int Nodes { get; } = arguments.Number("nodes", 3, minimum: 2, maximum: 32);

    public Layout Layout { get; } = Layouts.Read(arguments);

    public int Keys { get; } = arguments.Number("keys", 1_000_000, minimum: 100);

    public int ValueBytes { get; } = arguments.Number("bytes", 1_024, DeployEntries.HeaderBytes, maximum: 16 << 20);

    /// <summary>In each direction.</summary>
    public TimeSpan Delay { get; } = TimeSpan.FromMilliseconds(arguments.Number("delay", 1, maximum: 500));

    public TimeSpan Grace { get; } = TimeSpan.FromSeconds(arguments.Number("grace", 10, maximum: 3_600));

    /// <summary>On each instance.</summary>
    public int WritesPerSecond { get; } = arguments.Number("writes", 0, maximum: 100_000);

    /// <summary>By default one node has capacity for all entries and their overhead, so no eviction can look like a loss.</summary>
    public long SizeLimitBytes =>
        (long)arguments.Number("megabytes", (int)Math.Max(3_072, (2L * Keys * (ValueBytes + 200)) >> 20), minimum: 1) << 20;

    public void RequireAllKeys(int keys)
    {
        if (keys != Keys)
        {
            throw new InvalidOperationException(
                $"The instances are the primaries of {keys} keys; expected {Keys}. Their slot maps differ."
            );
        }
    }

    public override string ToString() =>
        $"{Event}, {Nodes} nodes, {Layout}, {Keys:N0} x {ValueBytes:N0} B, "
        + $"{Delay.TotalMilliseconds} ms each way, grace {Grace.TotalSeconds} s";
}
