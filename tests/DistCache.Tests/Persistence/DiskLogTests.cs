using DistCache.Entries;
using DistCache.Persistence;
using DistCache.Tests.Membership;

namespace DistCache.Tests.Persistence;

internal sealed class DiskLogTests
{
    [Test]
    public void Crc32C_OfTheStandardText_IsTheStandardValue() => Assert.That(Crc32C.Of("123456789"u8), Is.EqualTo(0xE306_9283));

    [Test]
    public async Task Disk_ThatHangs_HoldsUpNoWrite_AndTakesABoundedAmountOfMemory()
    {
        var disk = new MemoryDisk();
        var value = new string('x', 100_000);
        var log = await SampleLog.BeginAsync(disk, snapshot: static () => []);
        await log.WriteAsync();
        var hanging = new TaskCompletionSource();
        disk.Syncing = hanging.Task;
        SampleLog.Set(log.Buffer, "k", "v", clock: 1);
        var round = log.WriteAsync();
        for (var i = 0UL; i < 1_000; i++)
        {
            SampleLog.Set(log.Buffer, "large", value, clock: 2 + i);
        }

        var buffer = (LogBuffer)log.Buffer;
        Assert.That(round.IsCompleted, Is.False);
        Assert.That(buffer.HasGap, Is.True, "It had to forget changes.");

        // The next round begins a new log with a snapshot, which has what was forgotten.
        (disk.Syncing, _) = (Task.CompletedTask, hanging.TrySetResult());
        await round;
        await log.WriteAsync();
        await log.WriteAsync();
        Assert.That(buffer.HasGap, Is.False);
        Assert.That(await SampleLog.ReadAsync(disk), Has.None.StartsWith("large").And.Some.StartsWith("Gap"));
    }

    /// <summary>Only the start waits for the disk, and it may end by files that are damaged.</summary>
    [Test]
    public async Task Disk_ThatHangsAfterTheStart_IsNoProblem()
    {
        var (disk, time) = (new MemoryDisk(), new ManualTime());
        await (await SampleLog.BeginAsync(disk, time)).WriteAsync();
        var log = SampleLog.Create(disk, time);
        await log.OpenAsync();
        Assert.That(
            async () => await log.ReadAsync(static (_, _) => throw new InvalidDataException(), static _ => { }),
            Throws.TypeOf<InvalidDataException>()
        );
        var hanging = new TaskCompletionSource();
        disk.Syncing = hanging.Task;
        log.Begin(SampleLog.Alive);
        var round = log.WriteAsync();
        time.Advance(TimeSpan.FromMinutes(1));
        hanging.SetResult();
        await round;
        Assert.That(log.Problem, Is.Null);
    }

    /// <summary>Otherwise a crash at this moment would leave files that seem to be up to date, and removed entries would return.</summary>
    [Test]
    public async Task FilesThatDoNotCount_AreDeletedBeforeANewOneSaysThatTheNodeIsAlive()
    {
        var disk = new MemoryDisk();
        var time = new ManualTime();
        var earlier = await SampleLog.BeginAsync(disk, time);
        SampleLog.Set(earlier.Buffer, "old", "v", clock: 1);
        await earlier.WriteAsync();

        time.Advance(TimeSpan.FromHours(1));
        var log = SampleLog.Create(disk, time);
        await log.OpenAsync();
        var hanging = new TaskCompletionSource();
        disk.Syncing = hanging.Task;
        SampleLog.Set(log.Buffer, "large", new string('x', 5_000_000), clock: 2);
        SampleLog.Set(log.Buffer, "large", new string('y', 5_000_000), clock: 3);

        // This round writes several blocks, and the node finishes its start meanwhile.
        var round = log.WriteAsync();
        log.Discard();
        log.Begin(SampleLog.Alive);
        (disk.Syncing, _) = (Task.CompletedTask, hanging.TrySetResult());
        await round;
        var found = (await SampleLog.ReadAsync(disk.Copy()))!;
        Assert.That(found, Has.Some.StartsWith("old"));
        Assert.That(found.Where(static line => line.StartsWith("alive", StringComparison.Ordinal)).Distinct().Count(), Is.EqualTo(1));

        await log.WriteAsync();
        Assert.That(await SampleLog.ReadAsync(disk), Has.None.StartsWith("old").And.Some.StartsWith("large"));
    }

    /// <summary>The removals in it would be missing.</summary>
    [Test]
    public async Task Log_ThatIsEmptiedAfterTheCheck_FailsTheReading()
    {
        var disk = new MemoryDisk();
        await (await SampleLog.BeginAsync(disk)).WriteAsync();
        var log = SampleLog.Create(disk);
        await log.OpenAsync();
        disk.Files[SavedFiles.LogName(1)] = [];
        Assert.That(async () => await log.ReadAsync(static (_, _) => { }, static _ => { }), Throws.TypeOf<InvalidDataException>());
    }

    [Test]
    public async Task Disk_ThatIsFull_EndsTheWriting_AndDeletesTheFiles()
    {
        var disk = new MemoryDisk();
        var logger = new LineLogger();
        var log = await SampleLog.BeginAsync(disk, logger: logger);
        disk.Writing = static () => throw new IOException("No space left on device");
        SampleLog.Set(log.Buffer, "k", "v", clock: 1);
        await log.WriteAsync();
        Assert.That(log.Problem, Does.Contain("No space left"));
        Assert.That(logger.Lines, Has.Exactly(1).Contains("No space left"));
        Assert.That(disk.Files, Is.Not.Empty);
        await log.WriteAsync();

        disk.Writing = static () => { };
        await log.WriteAsync();
        Assert.That(disk.Files, Is.Empty, "They would bring back what is removed from now on.");
        await log.CloseAsync(isHandedOver: false, Patience.Time);
    }

    [Test]
    public async Task Close_WhileTheFilesAreChecked_LeavesThemAsTheyAre()
    {
        var (disk, time, reading) = (new MemoryDisk(), new ManualTime(), new TaskCompletionSource());
        await (await SampleLog.BeginAsync(disk)).WriteAsync();
        var before = disk.Copy();
        disk.Reading = () => reading.Task;
        var log = SampleLog.Create(disk, time);
        var opened = log.OpenAsync();
        var closed = log.CloseAsync(isHandedOver: false, Patience.Time);
        reading.SetResult();
        await opened;
        time.Advance(TimeSpan.FromSeconds(1));
        await closed.WaitAsync(Patience.Time);
        Assert.That(disk.Files, Is.EqualTo(before.Files));
    }

    [Test]
    public async Task Discard_WhileFilesOfAnotherClusterAreChecked_LeavesThemAlone()
    {
        var (disk, reading) = (new MemoryDisk(), new TaskCompletionSource());
        await (await SampleLog.BeginAsync(disk)).WriteAsync();
        var before = disk.Copy();
        disk.Reading = () => reading.Task;
        var log = SampleLog.Create(disk, cluster: "other");
        var opened = log.OpenAsync();
        log.Discard();
        reading.SetResult();
        await opened;
        await log.WriteAsync();
        Assert.That(disk.Files, Is.EqualTo(before.Files));
    }

    [Test]
    public async Task Close_AfterTheHandOver_KeepsOnlyTheMembers()
    {
        var disk = new MemoryDisk();
        var log = await SampleLog.BeginAsync(disk);
        SampleLog.Set(log.Buffer, "k", "v", clock: 1);
        await log.CloseAsync(isHandedOver: true, Patience.Time);
        Assert.That(await SampleLog.ReadAsync(disk), Has.Length.EqualTo(4).And.Some.EndsWith("a: a b-ä").And.None.StartsWith("k"));
    }

    [Test]
    public async Task Folder_OfARunningNode_IsNotTouchedByAnother()
    {
        var folder = Directory.CreateTempSubdirectory("distcache-");
        try
        {
            var first = await SampleLog.BeginAsync(new FolderDisk(folder.FullName));
            SampleLog.Set(first.Buffer, "k", "v", clock: 1);
            await first.WriteAsync();

            var second = SampleLog.Create(new FolderDisk(folder.FullName));
            await second.OpenAsync();
            Assert.That(second.Problem, Does.StartWith("another process uses it"));
            await second.CloseAsync(isHandedOver: false, Patience.Time);

            await first.CloseAsync(isHandedOver: false, Patience.Time);
            Assert.That(await SampleLog.ReadAsync(new FolderDisk(folder.FullName)), Has.Some.StartsWith("k = v"));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    /// <summary>As on a read-only disk. Its files lack what is removed from now on.</summary>
    [Test]
    [Platform("Linux,MacOsX")]
    [Category("Slow")]
    public async Task Folder_ThatCannotBeWritten_IsEmptiedAsSoonAsItCan()
    {
        var folder = Directory.CreateTempSubdirectory("distcache-");
        try
        {
            var earlier = await SampleLog.BeginAsync(new FolderDisk(folder.FullName));
            await earlier.WriteAsync();
            await earlier.CloseAsync(isHandedOver: false, Patience.Time);
            var lockFile = Path.Combine(folder.FullName, "lock");
            File.Delete(lockFile);
            File.CreateSymbolicLink(lockFile, Path.Combine(folder.FullName, "missing", "lock"));

            var log = SampleLog.Create(new FolderDisk(folder.FullName));
            await log.OpenAsync();
            Assert.That(log.Problem, Is.Not.Null.And.Not.Contain("another process"));
            await log.WriteAsync();
            Assert.That(folder.GetFiles("*.log"), Is.Not.Empty);

            File.Delete(lockFile);
            await log.WriteAsync();
            Assert.That(folder.GetFiles("*.log"), Is.Empty);
            await log.CloseAsync(isHandedOver: false, Patience.Time);
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    [Test]
    public async Task Folder_ThatCannotBeCreated_IsAProblemAndNoException()
    {
        var file = Path.GetTempFileName();
        try
        {
            var log = SampleLog.Create(new FolderDisk(Path.Combine(file, "folder")));
            await log.OpenAsync();
            Assert.That(log.Problem, Is.Not.Null);
            SampleLog.Set(log.Buffer, "k", "v", clock: 1);
            await log.WriteAsync();
            await log.CloseAsync(isHandedOver: false, Patience.Time);
        }
        finally
        {
            File.Delete(file);
        }
    }
}
