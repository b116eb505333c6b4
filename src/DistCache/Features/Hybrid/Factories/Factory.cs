using DistCache.Guarding;
using DistCache.Protocol;

namespace DistCache.Hybrid;

/// <summary>The application's function that makes an object.</summary>
/// <param name="Make">Calls the function with the caller's state.</param>
/// <param name="Revise">Applies the options and tags as the function has left them; null if it cannot change them.</param>
internal sealed record Factory<T>(Func<CancellationToken, ValueTask<T>> Make, Func<FactoryRequest<T>, FactoryRequest<T>>? Revise)
{
    /// <summary>Null unless the function belongs to <see cref="LinkedCalls"/>.</summary>
    public FactoryLink? Link { get; init; }

    /// <summary>The function makes no object. It is called only to report a miss to <c>TryGetAsync</c>.</summary>
    public bool IsProbe { get; init; }

    /// <summary>Null unless the call belongs to a <c>GetOrCreateManyAsync</c>.</summary>
    public BatchKey? Batch { get; init; }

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
        catch (TimeoutException) when (Batch is { IsResolved: true })
        {
            // The loader of a batch limits each run of the application's factory, so a key's time in its queue does not count.
            return await running.ConfigureAwait(false);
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
