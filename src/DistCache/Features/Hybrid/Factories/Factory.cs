using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>The application's function that makes an object.</summary>
/// <param name="Make">Calls the function with the caller's state.</param>
/// <param name="Revise">Gives the options as the function has left them; null if it cannot change them.</param>
internal sealed record Factory<T>(Func<CancellationToken, ValueTask<T>> Make, Func<EntrySettings>? Revise)
{
    /// <summary>Runs the function for at most <see cref="HybridOptions.FactoryTimeout"/>.</summary>
    public async ValueTask<T> RunAsync(HybridStore store, CancellationToken cancellationToken)
    {
        if (store.Options.FactoryTimeout is not { } timeout)
        {
            return await Make(cancellationToken).ConfigureAwait(false);
        }

        // Run the factory on another thread, because it may block.
        using var late = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var running = store.Time.RunAsync(() => Make(late.Token).AsTask());
        try
        {
            return await running.WaitAsync(timeout, store.Time, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception exception) when (!running.IsCompleted)
        {
            running.IgnoreFailure();
            await store.Time.CancelAsync(late).ConfigureAwait(false);
            throw exception is TimeoutException
                ? new TimeoutException($"The factory has not returned within {timeout} (Hybrid.FactoryTimeout).")
                : exception;
        }
    }
}
