using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization;
using MessagePack;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace DistCache.Tests.Samples;

/// <summary>The samples of docs/guides/serialization.md, line by line: <see cref="SampleTests"/> compares them.</summary>
internal static class SerializationSample
{
    public static void AddOptions(WebApplicationBuilder builder)
    {
        builder.Services.AddKeyedSingleton<JsonSerializerOptions>(
            typeof(IHybridCacheSerializer<>),
            new JsonSerializerOptions { ReferenceHandler = ReferenceHandler.Preserve, IncludeFields = true });
    }

    public static void AddPlainJson(IHostApplicationBuilder builder) =>
        builder.Services.AddSingleton<IHybridCacheSerializerFactory, PlainJson>();

    public static void AddMessagePack(IHostApplicationBuilder builder) =>
        builder.Services.AddSingleton<IHybridCacheSerializer<Quote>, Packed<Quote>>();
}

sealed class PlainJson : IHybridCacheSerializerFactory
{
    public bool TryCreateSerializer<T>([NotNullWhen(true)] out IHybridCacheSerializer<T>? serializer)
    {
        serializer = typeof(T) == typeof(string) || typeof(T) == typeof(byte[]) ? null : new Serializer<T>();
        return serializer is not null;
    }

    private sealed class Serializer<T> : IHybridCacheSerializer<T>
    {
        private readonly JsonSerializerOptions _options = new() { IncludeFields = true };

        public T Deserialize(ReadOnlySequence<byte> source)
        {
            var reader = new Utf8JsonReader(source);
            return JsonSerializer.Deserialize<T>(ref reader, _options)!;
        }

        public void Serialize(T value, IBufferWriter<byte> target) =>
            target.Write(JsonSerializer.SerializeToUtf8Bytes(value, _options));
    }
}

[MessagePackObject]
public sealed record Quote([property: Key(0)] int Id, [property: Key(1)] string Text);

sealed class Packed<T> : IHybridCacheSerializer<T>
{
    public T Deserialize(ReadOnlySequence<byte> source) => MessagePackSerializer.Deserialize<T>(source);

    public void Serialize(T value, IBufferWriter<byte> target) => MessagePackSerializer.Serialize(target, value);
}
