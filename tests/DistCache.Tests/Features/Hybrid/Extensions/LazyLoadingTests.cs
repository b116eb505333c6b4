using DistCache.HybridExtensions;

namespace DistCache.Tests.Hybrid.Extensions;

/// <summary>The results of a batch load lazily from the connection of its factory, which allows one user at a time.</summary>
[TestFixture(CacheKind.Ours)]
[TestFixture(CacheKind.Keyed)]
[TestFixture(CacheKind.Decorated)]
internal sealed class LazyLoadingTests(CacheKind kind) : ExtensionTest(kind)
{
    [Test]
    public async Task Getters_OfOneBatch_RunBesideNeitherEachOtherNorTheFactory([Values] bool checksAll, [Values] bool hasTimeout)
    {
        Configure = options => (options.SkipLossyResults, options.FactoryTimeout) = (checksAll, hasTimeout ? TestTimeout.Time : null);
        var connection = new Connection();

        var articles = await Cache.GetOrCreateManyAsync(
            Enumerable.Range(0, 140),
            static id => $"k{id}",
            (ids, _) =>
            {
                connection.Query();
                return Task.FromResult(ids.ToDictionary(static id => id, _ => new Article { Load = connection.Query }));
            },
            cancellationToken: Token
        );

        Assert.That((articles.Count, connection.Overlaps), Is.EqualTo((140, 0)));
        Assert.That((await Cache.TryGetAsync<Article>("k139")).Value?.Author, Is.EqualTo("author"));
    }

    [Test]
    public async Task Getter_ThatWaitsForAnotherKeyOfItsBatch_GetsIt()
    {
        var articles = await Cache.GetOrCreateManyAsync(
            [1, 2],
            static id => $"k{id}",
            (ids, _) =>
                Task.FromResult(
                    ids.ToDictionary(static id => id, id => new Article { Load = () => id == 1 ? AuthorOfSecond() : "second" })
                ),
            cancellationToken: Token
        );

        Assert.That(articles[1].Author, Is.EqualTo("second"));

        string AuthorOfSecond() =>
            Cache.GetOrCreateAsync("k2", static _ => new ValueTask<Article>(new Article())).AsTask().GetAwaiter().GetResult().Author!;
    }

    /// <summary>The batch must not wait for the serialization of the factory that it runs in.</summary>
    [Test]
    public async Task Batch_WithAnInvalidKeyInsideAnotherBatch_Ends()
    {
        var outer = await GetManyAsync([1], async cancel =>
            await Cache.GetOrCreateManyAsync(
                [2, 3],
                static id => new string('k', id == 2 ? 5_000 : 1),
                static (ids, _) => Task.FromResult(ids.ToDictionary(static id => id)),
                cancellationToken: cancel
            )
        );

        Assert.That(outer[1], Is.EqualTo("v1"));
    }

    private sealed class Connection
    {
        private int _users;
        private int _overlaps;

        public int Overlaps => _overlaps;

        public string Query()
        {
            Interlocked.Add(ref _overlaps, Interlocked.Increment(ref _users) - 1);
            Thread.Sleep(1);
            Interlocked.Decrement(ref _users);
            return "author";
        }
    }

    private sealed class Article
    {
        public string? Author
        {
            get => field ??= Load?.Invoke();
            set;
        }

        [System.Text.Json.Serialization.JsonIgnore]
        public Func<string>? Load { get; init; }
    }
}
