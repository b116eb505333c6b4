using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Diagnostics;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Hosting;

/// <summary>What a node says of itself, for the dashboard and for <see cref="ImbalanceDetector"/>.</summary>
/// <param name="Release">The release of the library.</param>
/// <param name="Entries">Entries that it holds, copies for others included.</param>
/// <param name="UsedBytes">Memory in use.</param>
/// <param name="LimitBytes">The memory budget.</param>
/// <param name="ImportingSlots">Slots that it owns and has not fetched yet.</param>
/// <param name="NearEntries">Its copies of other nodes' entries.</param>
/// <param name="NearBytes">The keys and values of these copies.</param>
/// <param name="NearHits">Reads that they have answered.</param>
/// <param name="Locks">Locks that its application holds.</param>
/// <param name="PendingWrites">Keys whose last value waits for a database.</param>
/// <param name="Load">Its part of the data and of the reads.</param>
/// <param name="Imbalance">How far it is from an average member; null if it is near.</param>
/// <param name="Counts">The operations of its application; null if they were not asked for.</param>
/// <param name="EventCount">How many lines it has logged.</param>
/// <param name="Events">The last ones that the asker does not know.</param>
internal sealed record NodeStatus(
    string Release,
    long Entries,
    long UsedBytes,
    long LimitBytes,
    int ImportingSlots,
    long NearEntries,
    long NearBytes,
    long NearHits,
    int Locks,
    int PendingWrites,
    NodeLoad Load,
    string? Imbalance,
    OperationCounts? Counts,
    long EventCount,
    LoggedEvent[]? Events
)
{
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(1);

    private static readonly string Version = typeof(Node)
        .Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()
        ?.InformationalVersion.Split('+')[0]
        ?? "";

    /// <param name="node">The node.</param>
    /// <param name="eventsAfter">As in <see cref="StatusRequest"/>.</param>
    public static NodeStatus Read(Node node, long? eventsAfter)
    {
        var numbers = node.Read();
        var near = node.NearStatistics ?? default;
        var (count, events) = eventsAfter is { } known ? node.Events.ReadAfter(known) : default;
        return new NodeStatus(
            Version,
            numbers.Entries - numbers.Tombstones,
            numbers.UsedBytes,
            numbers.LimitBytes,
            numbers.ImportingSlots,
            near.Entries,
            near.PayloadBytes,
            near.Hits,
            node.Cache.HeldLocks,
            node.Sources.Sum(static source => source.Writer.Count),
            node.Imbalance.Load,
            node.Imbalance.Problem,
            eventsAfter is null ? null : node.Operations.Read(),
            count,
            events
        );
    }

    /// <summary>Asks a member. Null if it does not answer, or is of the first release, which would count an unsupported message.</summary>
    public static async Task<NodeStatus?> AskAsync(PeerClient peerClient, Member member, long? eventsAfter)
    {
        if (peerClient.FeaturesOf(member)?.HasFlag(PeerFeatures.Changes) == false)
        {
            return null;
        }

        var reply = await peerClient
            .SendAsync(member.Address, new StatusRequest(eventsAfter), AnswerTimeout, CancellationToken.None)
            .ConfigureAwait(false);
        try
        {
            return reply is StatusReply said ? JsonSerializer.Deserialize(said.Json.Span, StatusJson.Default.NodeStatus) : null;
        }
        catch (JsonException)
        {
            // Another release may tell something else by the same name.
            return null;
        }
        finally
        {
            reply.Release();
        }
    }

    public StatusReply ToReply() => new(JsonSerializer.SerializeToUtf8Bytes(this, StatusJson.Default.NodeStatus));
}

/// <summary>What a node has to hold and to do.</summary>
/// <param name="Entries">Entries, tombstones included.</param>
/// <param name="Bytes">Their keys and values.</param>
/// <param name="Reads">Reads that it answered within a minute, for its own callers and for other nodes.</param>
internal readonly record struct NodeLoad(long Entries, long Bytes, long Reads);

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(NodeStatus))]
internal sealed partial class StatusJson : JsonSerializerContext;
