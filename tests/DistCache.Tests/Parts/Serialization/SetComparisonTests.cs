using System.Collections.Immutable;
using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Serialization;

namespace DistCache.Tests.Serialization;

/// <summary>The elements have no <c>Equals</c>, so the clone of a set has them in another order.</summary>
internal sealed class SetComparisonTests
{
    /// <summary>Walking this array for each element would allocate 480 KB each time.</summary>
    private static readonly int[] SharedRates = new int[20_000];
    private static readonly JsonSerializerOptions Json = new() { ReferenceHandler = ReferenceHandler.IgnoreCycles };

    [Test]
    public void Set_OfTenTimesTheSize_CostsTheSameForEachElement(
        [Values("id", "equal", "nested", "list", "owner", "object", "objects", "query", "ignored", "all lossy", "one lossy")] string kind
    )
    {
        BytesPerElement(kind, 10);
        Assert.That(BytesPerElement(kind, 1_000), Is.LessThan(4 * BytesPerElement(kind, 100)).And.LessThan(100_000));
    }

    private static long BytesPerElement(string kind, int count)
    {
        var owner = new Item();
        owner.Set = [.. Enumerable.Range(1, count).Select(id => Create(kind, id, owner))];
        var copy = JsonSerializer.Deserialize<Item>(JsonSerializer.Serialize(owner, Json), Json);

        var before = AllocatedBytes.Baseline();
        var loss = new CopyComparison(ImmutableHashSet<string>.Empty, runsQueries: false, onlyData: true).FindLoss(owner, copy, "");
        var bytes = GC.GetAllocatedBytesForCurrentThread() - before;

        Assert.That(loss is not null, Is.EqualTo(kind.EndsWith("lossy", StringComparison.Ordinal)));
        return bytes / count;
    }

    private static Item Create(string kind, int id, Item owner) =>
        kind switch
        {
            "equal" => new(),
            "nested" => new() { Link = new() { Set = [new() { Id = id }, new()] } },
            "list" => new() { Numbers = [id, 1] },
            "owner" => new() { Id = id, Link = owner },
            "object" => new() { Id = id, Extra = id },
            "objects" => new() { Id = id, Extras = [id] },
            "query" => new() { Id = id, Numbers = Enumerable.Range(id, 2).Select(static number => -number) },
            "ignored" => new() { Id = id, Ignored = id },
            "all lossy" => new() { Id = id, Hidden = 1 },
            "one lossy" => new() { Id = id, Hidden = id == 5 ? 1 : 0 },
            _ => new() { Id = id },
        };

    private sealed class Item
    {
        public int Id { get; set; }

        public Item? Link { get; set; }

        public ImmutableHashSet<Item>? Set { get; set; }

        public IEnumerable<int>? Numbers { get; set; }

        public object? Extra { get; set; }

        public List<object>? Extras { get; set; }

        internal int[] Rates { get; } = SharedRates;

        [JsonIgnore]
        public int Ignored { get; set; }

        internal int Hidden { get; set; }
    }
}
