namespace DistCache.Benchmarks.Peers;

/// <summary>A node in a process of its own, until it is disposed.</summary>
internal sealed class OtherNode(ChildProcess process) : IDisposable
{
    public Cost Cost()
    {
        process.WriteLine("");
        return Peers.Cost.Parse(process.ReadLineAsync().GetAwaiter().GetResult());
    }

    public void Dispose() => process.DisposeAsync().AsTask().GetAwaiter().GetResult();
}
