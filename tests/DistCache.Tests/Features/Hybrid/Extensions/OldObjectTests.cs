using System.Buffers;
using System.Data;
using System.Text.Json;
using DistCache.HybridExtensions;
using DistCache.Serialization;
using Microsoft.Extensions.Caching.Hybrid;
using static System.TimeSpan;

namespace DistCache.Tests.Hybrid.Extensions;

/// <summary>Final failures, and the results with which a refresh does not replace the old object.</summary>
[TestFixture(CacheKind.Ours)]
[TestFixture(CacheKind.Keyed)]
[TestFixture(CacheKind.Decorated)]
internal sealed class OldObjectTests(CacheKind kind) : ExtensionTest(kind)
{
    private static IEnumerable<TestCaseData> Results =>
        [
            new(false, true),
            new(true, false),
            new(0, true),
            new(5, false),
            new("", true),
            new("text", false),
            new(new List<int>(), true),
            new(new List<int> { 0 }, false),
            new(new Cart(), true),
            new(new Cart { Items = ["tea"] }, false),
        ];

    [Test]
    public async Task Failure_ThatIsFinal_EndsTheFallback([Values] bool isFinal)
    {
        Configure = static options => options.StaleIfError = FromHours(1);
        await GetAsync("k1", "old");
        Time.Advance(FromMinutes(6));

        var answers = (await FailAsync(isFinal), await FailAsync(isFinal: false));

        Assert.That(answers, Is.EqualTo(isFinal ? ("failed", "failed") : ("old", "old")));
    }

    [Test]
    public async Task DoNotServeStale_InAFactoryThatReturns_ChangesNothing()
    {
        Configure = static options => options.StaleIfError = FromHours(1);
        await DecideAsync("old", static context => context.DoNotServeStale());
        Time.Advance(FromMinutes(6));

        Assert.That(await FailAsync(isFinal: false), Is.EqualTo("old"));
    }

    [TestCaseSource(nameof(Results))]
    public void Result_WithoutData_IsEmpty<T>(T value, bool isEmpty) =>
        Assert.That(DefaultValues.IsEmpty(value, SerializerTable.Default.Get<T>()), Is.EqualTo(isEmpty));

    [Test]
    public void Result_OfAnotherSerializer_IsEmptyIfItIsWrittenLikeANewObject([Values(0, 1)] byte count)
    {
        var tally = new Tally();
        tally.Add(count);
        Assert.That(DefaultValues.IsEmpty(tally, new TallySerializer()), Is.EqualTo(count == 0));
    }

    [Test]
    public void Result_OfAnotherSerializerWithAGeneratedId_IsJudgedByItsMembers([Values] bool isEmpty) =>
        Assert.That(DefaultValues.IsEmpty(new Cart { Items = isEmpty ? [] : ["tea"] }, new CartSerializer()), Is.EqualTo(isEmpty));

    [Test]
    public async Task Refresh_WithASequenceThatCanBeReadOnce_StoresAllOfIt()
    {
        Configure = static options => options.RefreshAhead = true;
        await GetAsync(first: 0);
        Time.Advance(FromMinutes(4.5));

        await GetAsync(first: 1);

        await Wait.UntilAsync(async () => (await Cache.TryGetAsync<IEnumerable<int>>("k")).Value!.First() > 0);
        Assert.That(await GetAsync(first: 7), Is.EqualTo([1, 2, 3]));

        ValueTask<IEnumerable<int>> GetAsync(int first) =>
            Cache.GetOrCreateAsync("k", _ => new ValueTask<IEnumerable<int>>(Drain(new([first, 2, 3]))));

        static IEnumerable<int> Drain(Queue<int> rows)
        {
            while (rows.TryDequeue(out var row))
            {
                yield return row;
            }
        }
    }

    [Test]
    public async Task Fallback_ThatEndsWhileTheFactoryRuns_IsNotServed([Values] bool isRemoved)
    {
        Configure = static options => options.StaleIfError = FromHours(1);
        await GetAsync("k1", "old");
        Time.Advance(FromMinutes(6));
        var gate = new Gate();
        var running = DecideAsync("new", static _ => throw new DataException(), gate);
        await gate.ReachedAsync();

        await (isRemoved ? Cache.RemoveAsync("k1").AsTask() : RevokeAsync()).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        gate.Open();

        await Assert.ThatAsync(() => running, Throws.TypeOf<DataException>());

        async Task RevokeAsync() =>
            await Cache.GetOrCreateAsync<string>(
                "k1",
                static (context, _) =>
                {
                    context.DoNotServeStale();
                    throw new DataException();
                },
                new() { Flags = HybridCacheEntryFlags.DisableDistributedCacheRead }
            );
    }

    private async Task<string> FailAsync(bool isFinal)
    {
        try
        {
            return await DecideAsync("new", context =>
            {
                if (isFinal)
                {
                    context.DoNotServeStale();
                }

                throw new DataException();
            });
        }
        catch (DataException)
        {
            return "failed";
        }
    }

    private sealed class Cart
    {
        public Guid Id { get; set; } = Guid.NewGuid();

        public List<string> Items { get; set; } = [];
    }

    private sealed class CartSerializer : IHybridCacheSerializer<Cart>
    {
        public Cart Deserialize(ReadOnlySequence<byte> source) => throw new NotSupportedException();

        public void Serialize(Cart value, IBufferWriter<byte> target) => target.Write(JsonSerializer.SerializeToUtf8Bytes(value));
    }

    /// <summary>JSON sees none of its data.</summary>
    private sealed class Tally
    {
        private byte _count;

        public byte Add(byte count) => _count += count;
    }

    private sealed class TallySerializer : IHybridCacheSerializer<Tally>
    {
        public Tally Deserialize(ReadOnlySequence<byte> source) => throw new NotSupportedException();

        public void Serialize(Tally value, IBufferWriter<byte> target) => target.Write([value.Add(0)]);
    }
}
