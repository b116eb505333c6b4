using DistCache.Entries;
using DistCache.Tests.Architecture;

namespace DistCache.Tests.Persistence;

/// <summary>Files of each format version are read by every later release. Never change a golden file: a new format gets a folder of its own.</summary>
internal sealed class GoldenFileTests
{
    private static readonly string[] Expected =
    [
        "Rotation shop Shop.Web",
        "old = 1 0.1@00000007 9223372036854775807 0 0 None",
        "End",
        "Rotation shop Shop.Web",
        "alive 1767225600000 a: a b-ä",
        "alive 1767225600000 a: a b-ä",
        "plain = value 0.2@00000007 9223372036854775807 0 0 None",
        "timed = ä 0.3@00000007 1800000000000 0 0 None",
        "sliding = v 0.4@00000007 9223372036854775807 60000 5000 None",
        "both =  0.5@00000007 1800000000000 60000 5000 None",
        "removed =  0.6@00000007 1800000000000 0 0 Tombstone",
        "use sliding 0.4@00000007 6000",
        "Forget old 0.1@00000007",
        "Clear pre: 0.7@00000007",
        "alive 1767225601000 a: a b-ä",
    ];

    private static string Folder => Path.Combine(Repository.Root, "tests", "DistCache.Tests", "Persistence", "Format1");

    [Test]
    public async Task FilesOfVersion1_AreRead() =>
        Assert.That(await SampleLog.ReadAsync(new MemoryDisk { Files = ReadGolden() }), Is.EqualTo(Expected));

    /// <summary>A change of the format by mistake would show here first.</summary>
    [Test]
    public async Task SameChanges_AreWrittenAsTheSameBytes()
    {
        var disk = new MemoryDisk();
        await WriteAsync(disk);
        Assert.That(disk.Files, Is.EqualTo(ReadGolden()));
    }

    private static SortedDictionary<string, byte[]> ReadGolden() =>
        new(Directory.GetFiles(Folder).ToDictionary(static file => Path.GetFileName(file)!, File.ReadAllBytes), StringComparer.Ordinal);

    private static async Task WriteAsync(MemoryDisk disk)
    {
        var entries = new DistCache.Persistence.LogBuffer();
        SampleLog.Set(entries, "old", "1", clock: 1);
        var time = new ManualTime();
        var log = await SampleLog.BeginAsync(disk, time, () => entries.Take()!);
        await log.WriteAsync();
        var saved = log.SaveAsync(CancellationToken.None);
        await log.WriteAsync();
        time.Advance(TimeSpan.FromSeconds(1));
        Assert.That(await saved, Is.True);

        SampleLog.Set(log.Buffer, "plain", "value", clock: 2);
        SampleLog.Set(log.Buffer, "timed", "ä", clock: 3, new Expiration(1_800_000_000_000, 0));
        SampleLog.Set(log.Buffer, "sliding", "v", clock: 4, new Expiration(Expiration.Never, 60_000));
        SampleLog.Set(log.Buffer, "both", "", clock: 5, new Expiration(1_800_000_000_000, 60_000));
        SampleLog.Set(log.Buffer, "removed", "", clock: 6, new Expiration(1_800_000_000_000, 0), isTombstone: true);
        log.Buffer.Used("sliding"u8, new EntryVersion(4, 7), 6_000);
        log.Buffer.Forgotten("old"u8, new EntryVersion(1, 7));
        log.Buffer.Cleared(new PrefixClear("pre:"u8.ToArray(), new EntryVersion(7, 7)));
        await log.WriteAsync();
    }
}
