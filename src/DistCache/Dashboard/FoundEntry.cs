using System.Text.Json;
using System.Text.Json.Serialization;

namespace DistCache.Dashboard;

/// <summary>The result of looking up a key. The version is null if the entry does not exist.</summary>
internal sealed record FoundEntry(string[] Owners, int Slot, string? Version, long? MillisecondsLeft, int? Bytes, string? Value);

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(ClusterPicture))]
[JsonSerializable(typeof(FoundEntry))]
internal sealed partial class DashboardJson : JsonSerializerContext;
