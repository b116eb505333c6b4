using System.Buffers;
using System.IO.Pipelines;
using System.Security.Cryptography;
using System.Text;
using DistCache.Entries;
using DistCache.Protocol;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;

namespace DistCache.Hybrid;

/// <summary>
/// Keeps the responses of ASP.NET Core's output cache in the cluster. An exception costs no visitor anything: the middleware logs it, and the application makes the response.
/// </summary>
internal sealed class OutputCacheStore(IBufferDistributedCache cache, HybridStore hybrid, IHttpContextAccessor requests) : IOutputCacheBufferStore
{
    /// <summary>No entry of the application begins like this, unless it wants to.</summary>
    private const string KeyPrefix = "\u0001output:";

    /// <summary>A longer key, of a request with a long address for example, is replaced by its hash.</summary>
    private const int LongestKey = 512;

    /// <summary>Each further part begins with the response's id.</summary>
    private const int PartBytes = PeerLimits.MaximumValueBytes - sizeof(long);

    /// <summary>
    /// For a response of which it is unknown when the application began to make it, because a policy forbade the lookup: it does not count if one of its tags was removed in so many
    /// milliseconds before.
    /// </summary>
    private const ulong LongestRequest = 30_000;

    private static readonly object StartedAtKey = new();

    /// <summary>The tag that each response has.</summary>
    private static readonly ulong Everything = HybridStore.TagOf(KeyPrefix, "*");

    public async ValueTask<byte[]?> GetAsync(string key, CancellationToken cancellationToken)
    {
        var response = await ReadAsync(key, cancellationToken).ConfigureAwait(false);
        return response.IsEmpty ? null : response.ToArray();
    }

    public async ValueTask<bool> TryGetAsync(string key, PipeWriter destination, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(destination);
        var response = await ReadAsync(key, cancellationToken).ConfigureAwait(false);
        foreach (var part in response)
        {
            destination.Write(part.Span);
        }

        if (!response.IsEmpty)
        {
            await destination.FlushAsync(cancellationToken).ConfigureAwait(false);
        }

        return !response.IsEmpty;
    }

    public ValueTask SetAsync(string key, byte[] value, string[]? tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(value);
        return SetAsync(key, new ReadOnlySequence<byte>(value), tags, validFor, cancellationToken);
    }

    public async ValueTask SetAsync(string key, ReadOnlySequence<byte> value, ReadOnlyMemory<string> tags, TimeSpan validFor, CancellationToken cancellationToken)
    {
        var name = NameOf(key);
        var options = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = validFor };
        var header = new OutputCacheHeader(StartedAt(), Random.Shared.NextInt64(), 0, HybridStore.EncodeTags(KeyPrefix, [.. tags.ToArray().Distinct()]));
        var first = value.Slice(0, Math.Min(value.Length, PeerLimits.MaximumValueBytes - header.Length));
        var parts = 0;

        // The first part last: who finds it finds the others too.
        for (var rest = value.Slice(first.End); !rest.IsEmpty; parts++)
        {
            var part = rest.Slice(0, Math.Min(rest.Length, PartBytes));
            await cache.SetAsync(NameOf(name, parts), Segment.Join(BitConverter.GetBytes(header.Id), part), options, cancellationToken).ConfigureAwait(false);
            rest = rest.Slice(part.End);
        }

        await cache.SetAsync(name, Segment.Join((header with { FurtherParts = parts }).ToBytes(), first), options, cancellationToken).ConfigureAwait(false);
    }

    public ValueTask EvictByTagAsync(string tag, CancellationToken cancellationToken) => new(hybrid.RemoveTagsAsync([HybridStore.TagOf(KeyPrefix, tag)], cancellationToken));

    private static string NameOf(string key)
    {
        ArgumentNullException.ThrowIfNull(key);
        return KeyPrefix + (key.Length <= LongestKey ? key : Convert.ToHexString(SHA256.HashData(Encoding.Unicode.GetBytes(key))));
    }

    private static string NameOf(string name, int part) => $"{name}\u0001{part}";

    /// <summary>The middleware looks for a response before it lets the application make one, so that is when the making begins.</summary>
    private ulong StartedAt() =>
        requests.HttpContext?.Items[StartedAtKey] as ulong? ?? hybrid.NextMoment() - (LongestRequest << HybridClock.CounterBits);

    /// <summary>Empty if there is none.</summary>
    private async ValueTask<ReadOnlySequence<byte>> ReadAsync(string key, CancellationToken cancellationToken)
    {
        if (requests.HttpContext is { } context)
        {
            context.Items[StartedAtKey] = hybrid.NextMoment();
        }

        var name = NameOf(key);
        var value = await cache.GetAsync(name, cancellationToken).ConfigureAwait(false);
        if (OutputCacheHeader.TryRead(value) is not { } header || hybrid.IsRemoved(header.StartedAt, header.Tags.Span, Everything))
        {
            return default;
        }

        var first = value.AsMemory(header.Length);
        return header.FurtherParts == 0 ? new ReadOnlySequence<byte>(first) : await ReadPartsAsync(name, header, first, cancellationToken).ConfigureAwait(false);
    }

    private async ValueTask<ReadOnlySequence<byte>> ReadPartsAsync(string name, OutputCacheHeader header, ReadOnlyMemory<byte> first, CancellationToken cancellationToken)
    {
        List<ReadOnlyMemory<byte>> found = [first];
        for (var i = 0; i < header.FurtherParts; i++)
        {
            var part = await cache.GetAsync(NameOf(name, i), cancellationToken).ConfigureAwait(false);
            if (part is null || BitConverter.ToInt64(part) != header.Id)
            {
                return default;
            }

            found.Add(part.AsMemory(sizeof(long)));
        }

        return Segment.Join(found);
    }

    /// <summary>Joins memory without a copy.</summary>
    private sealed class Segment : ReadOnlySequenceSegment<byte>
    {
        private Segment(ReadOnlyMemory<byte> memory, Segment? previous)
        {
            Memory = memory;
            if (previous is not null)
            {
                RunningIndex = previous.RunningIndex + previous.Memory.Length;
                previous.Next = this;
            }
        }

        public static ReadOnlySequence<byte> Join(ReadOnlyMemory<byte> header, in ReadOnlySequence<byte> value)
        {
            List<ReadOnlyMemory<byte>> parts = [header];
            foreach (var part in value)
            {
                parts.Add(part);
            }

            return Join(parts);
        }

        public static ReadOnlySequence<byte> Join(List<ReadOnlyMemory<byte>> parts)
        {
            var first = new Segment(parts[0], null);
            var last = first;
            foreach (var part in parts.Skip(1))
            {
                last = new Segment(part, last);
            }

            return new ReadOnlySequence<byte>(first, 0, last, last.Memory.Length);
        }
    }
}
