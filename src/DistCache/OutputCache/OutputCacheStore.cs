using System.Buffers;
using System.IO.Pipelines;
using DistCache.Hybrid;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;

namespace DistCache.OutputCache;

/// <summary>
/// Keeps the values of ASP.NET Core's output cache in the cluster: the pages of its middleware, and fragments that the application stores itself.
/// An exception costs no visitor anything: the middleware logs it, and the application renders the page.
/// </summary>
/// <param name="entries">The stored values.</param>
/// <param name="renders">Lets one instance render a missing page.</param>
/// <param name="hybrid">Has the clock that orders the starts of values and the removals of tags.</param>
/// <param name="requests">Gives the request that a call belongs to; none in a task that has outlived its request.</param>
internal sealed class OutputCacheStore(PageEntries entries, RenderCoordinator renders, HybridStore hybrid, IHttpContextAccessor requests)
    : IOutputCacheBufferStore
{
    public RenderCoordinator Renders => renders;

    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken)
    {
        var name = PageEntries.NameOf(key);
        var value = await entries.ReadAsync(name, cancellationToken).ConfigureAwait(false) ?? await HandleMissAsync(key, name).ConfigureAwait(false);
        return value?.ToArray();
    }

    public async ValueTask<bool> TryGetAsync(string key, PipeWriter destination, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(destination);
        var name = PageEntries.NameOf(key);
        var value = await entries.ReadAsync(name, cancellationToken).ConfigureAwait(false) ?? await HandleMissAsync(key, name).ConfigureAwait(false);
        if (value is null)
        {
            return false;
        }

        foreach (var part in value.Value)
        {
            destination.Write(part.Span);
        }

        await destination.FlushAsync(cancellationToken).ConfigureAwait(false);
        return true;
    }

    public ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(value);
        return SetAsync(key, new ReadOnlySequence<byte>(value), tags, validFor, cancellationToken);
    }

    public async ValueTask SetAsync(
        string key, ReadOnlySequence<byte> value, ReadOnlyMemory<string> tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        var name = PageEntries.NameOf(key);
        var now = hybrid.NextMoment();
        var startedAt = CurrentRequest.Find(requests, key, now)?.TakeStart(name) ?? now;
        try
        {
            await entries.WriteAsync(name, value, tags, startedAt, validFor, cancellationToken).ConfigureAwait(false);
            renders.End(name, RenderOutcome.Stored);
        }
        catch (OperationCanceledException)
        {
            renders.End(name, RenderOutcome.Aborted);
            throw;
        }
    }

    /// <summary>The token ends only the wait. The data have changed already, so a client that hangs up must not keep the old pages alive.</summary>
    public ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken) => new(entries.RemoveTagAsync(tag).WaitAsync(cancellationToken));

    /// <summary>Returns the page if another instance was rendering it. After null the caller begins to make the value.</summary>
    private async ValueTask<ReadOnlySequence<byte>?> HandleMissAsync(string key, string name)
    {
        if (CurrentRequest.Find(requests, key, hybrid.NextMoment()) is not { } request)
        {
            return null;
        }

        var page = request.MayWait ? await renders.WaitOrBeginAsync(name, request).ConfigureAwait(false) : null;
        if (page is null)
        {
            request.Starts.NoteMiss(name, hybrid.NextMoment());
        }

        return page;
    }
}
