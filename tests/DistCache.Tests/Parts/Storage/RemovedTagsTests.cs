using DistCache.Entries;
using DistCache.Storage;

namespace DistCache.Tests.Storage;

internal sealed class RemovedTagsTests
{
    private const int Many = RemovedTags.Maximum + 30_000;

    [Test]
    public void Removal_OfATag_CountsForWhatIsOlder()
    {
        var (tags, number) = (new RemovedTags(), 0L);
        Assert.That(tags.IsEmpty);
        Assert.That(tags.Add(Clear(1, 10), ref number));
        Assert.That(tags.Add(Clear(1, 9), ref number), Is.False, "An older removal changes nothing.");
        Assert.That(
            (tags.IsEmpty, tags.IsRemovedSince(1, 9), tags.IsRemovedSince(1, 10), tags.IsRemovedSince(2, 9)),
            Is.EqualTo((false, true, false, false))
        );
    }

    [Test]
    public void Removals_ThatAreTooMany_AreReplacedByOneOfAllTags()
    {
        var (tags, number) = (new RemovedTags(), 0L);
        var everything = TagNumber.OfWildcard(7);
        tags.Add(Clear(everything, 1), ref number);
        for (var i = 1; i <= Many; i++)
        {
            tags.Add(Clear((ulong)i, (ulong)i + 1), ref number);
        }

        Assert.That(tags.Count, Is.InRange(200_000, RemovedTags.Maximum));
        Assert.That(Enumerable.Range(1, Many).Where(i => !tags.IsRemovedSince((ulong)i, (ulong)i)), Is.Empty, "None is forgotten.");
        Assert.That(tags.IsRemovedSince(Many + 1, 1_000), "A tag that was never removed, on an old object.");
        Assert.That(tags.IsRemovedSince(Many + 1, Many - 200_000 + 1), Is.False, "The same on a new one.");
        Assert.That(
            (tags.IsRemovedSince(everything, 0), tags.IsRemovedSince(everything, 1)),
            Is.EqualTo((true, false)),
            "Objects without a tag live on."
        );
    }

    [Test]
    [Category("Slow")]
    public void Removals_ToldToAnotherNode_CountThereAsWell()
    {
        var (here, there) = (new ClearedPrefixes(lifetime: 1_000), new ClearedPrefixes(lifetime: 1_000));
        for (var i = 1; i <= Many; i++)
        {
            here.Add(Clear((ulong)i, (ulong)i + 1));
        }

        here.Add(new PrefixClear("prefix"u8.ToArray(), new EntryVersion(5, 0)));
        for (var page = default(ClearPage); !page.IsLast; )
        {
            page = here.PageAfter(page.Last, ClearKinds.All);
            page.Clears.ToList().ForEach(clear => there.Add(clear));
        }

        Assert.That(there.Tags.Digest, Is.EqualTo(here.Tags.Digest));
        Assert.That(Enumerable.Range(1, Many).Where(i => !there.Tags.IsRemovedSince((ulong)i, (ulong)i)), Is.Empty);
        Assert.That(there.TryFind("prefix 1"u8, out _));
        Assert.That(here.Since(here.LastNumber), Is.Empty);
    }

    [Test]
    public void Digest_OfTheSameRemovalsInAnyOrder_IsEqual_AndDiffersAfterOneMore([Range(1, 5)] int seed)
    {
        var (random, here, there) = (new Random(seed), new ClearedPrefixes(0), new ClearedPrefixes(0));
        PrefixClear[] clears =
        [
            new(new byte[] { 0xFE }, new(1_000, 0)),
            .. Enumerable.Range(1, 2_000).Select(i => Clear((ulong)random.Next(500), (ulong)i)),
        ];
        Array.ForEach(clears, clear => here.Add(clear));
        random.Shuffle(clears);
        Array.ForEach(clears, clear => there.Add(clear));
        Assert.That((there.Tags.Digest, there.Since(0).Count), Is.EqualTo((here.Tags.Digest, here.Tags.Count + 1)));

        here.Add(Clear(1, 3_000));
        Assert.That(there.Tags.Digest, Is.Not.EqualTo(here.Tags.Digest));
    }

    private static PrefixClear Clear(ulong tag, ulong clock) => new(RemovedTags.ToRecord(tag), new EntryVersion(clock, 0));
}
