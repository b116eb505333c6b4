namespace DistCache.Transport;

/// <summary>One of the <see cref="TransportLimits.SlowRedialsAtOnce"/>. Disposing it again does nothing.</summary>
internal sealed class RedialTurn(SemaphoreSlim turns) : IDisposable
{
    private bool _isOver;

    /// <summary>Needs no cancellation: when the transport closes, each dial ends at once and passes its turn on.</summary>
    public static async ValueTask<RedialTurn> TakeAsync(SemaphoreSlim turns)
    {
        var turn = new RedialTurn(turns);
        await turns.WaitAsync().ConfigureAwait(false);
        return turn;
    }

    public void Dispose()
    {
        if (!Interlocked.Exchange(ref _isOver, true))
        {
            turns.Release();
        }
    }
}
