using DistCache.Persistence;
using DistCache.Tests.Membership;

namespace DistCache.Tests.Persistence;

/// <summary>A node never deletes saved entries that it has not loaded.</summary>
internal sealed class UnusedFilesTests
{
    [Test]
    public async Task Files_ThatTwoStartsDoNotLoad_AreKeptApartAndCanBeLoaded()
    {
        var (folder, logger) = (Directory.CreateTempSubdirectory("distcache-"), new LineLogger());
        try
        {
            foreach (var key in (string[])["first", "second", "third"])
            {
                await RunWithoutLoadingAsync(new FolderDisk(folder.FullName), key, logger);
            }

            string[] kept = [.. Directory.GetDirectories(Path.Combine(folder.FullName, "unused")).Order(StringComparer.Ordinal)];
            Assert.That(kept, Has.Length.EqualTo(2));
            foreach (var (path, key) in kept.Zip(["first", "second"]))
            {
                using var disk = new FolderDisk(path);
                Assert.That(await SampleLog.ReadAsync(disk), Has.Some.StartsWith($"{key} = "));
                Assert.That(logger.Lines, Has.Exactly(1).Matches<string>(line => line.Contains(path) && line.Contains("To load them")));
            }
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    [Test]
    public async Task Files_ThatAreDamagedOrMeetAFullDisk_AreKept([Values] bool isDamaged)
    {
        var disk = new MemoryDisk();
        await RunWithoutLoadingAsync(disk, "key");
        if (isDamaged)
        {
            disk.Files[SavedFiles.SnapshotName(1)][^1] ^= 1;
        }

        var before = disk.Copy();
        disk.Writing = isDamaged ? disk.Writing : static () => throw new IOException("No space left on device");
        var log = await SampleLog.BeginAsync(disk);
        disk.Writing = static () => { };
        await log.WriteAsync();
        Assert.That(disk.Moved, Is.EqualTo(before.Files));
    }

    [Test]
    public async Task Files_AfterAHandOver_AreDeletedWithoutAWarning()
    {
        var (disk, logger) = (new MemoryDisk(), new LineLogger());
        await RunWithoutLoadingAsync(disk, "key", isHandedOver: true);
        await RunWithoutLoadingAsync(disk, "key", logger);
        Assert.That(disk.Moved, Is.Empty);
        Assert.That(logger.Lines, Is.Empty);
    }

    private static async Task RunWithoutLoadingAsync(IDisk disk, string key, LineLogger? logger = null, bool isHandedOver = false)
    {
        var log = SampleLog.Create(disk, logger: logger);
        await log.OpenAsync();
        log.Discard("the test says so");
        log.Begin(SampleLog.Alive);
        SampleLog.Set(log.Buffer, key, "value", clock: 1);
        await log.CloseAsync(isHandedOver, Patience.Time);
    }
}
