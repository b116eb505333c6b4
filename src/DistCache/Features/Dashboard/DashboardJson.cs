using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Inspection;

namespace DistCache.Dashboard;

[JsonSourceGenerationOptions(JsonSerializerDefaults.Web, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(ClusterPicture))]
[JsonSerializable(typeof(FoundEntry))]
[JsonSerializable(typeof(SearchResult))]
[JsonSerializable(typeof(Rights))]
[JsonSerializable(typeof(RemovalRequest))]
[JsonSerializable(typeof(RemovalResult))]
internal sealed partial class DashboardJson : JsonSerializerContext;
