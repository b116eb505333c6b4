using System.Text.Json;
using System.Text.Json.Serialization;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace DistCache.Tests.Samples;

/// <summary>The sample of docs/guides/serialization.md, line by line: <see cref="SampleTests"/> compares it, and the compiler reads it.</summary>
internal static class SerializationSample
{
    public static void AddOptions(WebApplicationBuilder builder)
    {
        builder.Services.AddKeyedSingleton<JsonSerializerOptions>(
            typeof(IHybridCacheSerializer<>),
            new JsonSerializerOptions { ReferenceHandler = ReferenceHandler.Preserve, IncludeFields = true });
    }
}
