using System.Diagnostics;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace DistCache.Benchmarks.Memory;

/// <summary>Gets of values on disk, beside plain blocking reads of other places in the same files. Linux only.</summary>
internal static partial class TierReadNumbers
{
    private const int Reads = 4_000;
    private const int WarmUpRounds = 12;

    /// <summary><c>POSIX_FADV_DONTNEED</c>.</summary>
    private const int DontNeed = 4;

    public static async Task RunAsync(Arguments arguments)
    {
        using var node = new TierNode(arguments, TierNumbers.TierBytes);
        await node.FillAsync(8 * TierNode.BudgetValues);

        // Each key is read once, so that no value returns to memory. The last files may still grow.
        var numbers = new Queue<int>(Enumerable.Range(0, 6 * TierNode.BudgetValues).Shuffle());
        var files = Directory
            .GetFiles(node.Folder, "*.tier")
            .Order()
            .SkipLast(2)
            .Select(static path => File.OpenHandle(path, share: FileShare.ReadWrite, options: FileOptions.RandomAccess))
            .ToList();
        files.ForEach(RandomAccess.FlushToDisk);
        foreach (var isCold in new[] { false, true })
        {
            List<(double Plain, double Get)> rounds = [];
            for (var round = -WarmUpRounds; round < arguments.Number("rounds", 7); round++)
            {
                await Task.Delay(100);
                Uncache(isCold ? files : []);
                var plain = ReadPlainly(files);
                Uncache(isCold ? files : []);
                rounds.Add((plain, await GetAsync(node, numbers)));
            }

            rounds = rounds[WarmUpRounds..];
            Console.WriteLine(
                $"{(isCold ? "cold" : "warm")} page cache: µs a plain read {Measure.Spread(rounds.ConvertAll(static round => round.Plain), "F1")}, "
                    + $"a get {Measure.Spread(rounds.ConvertAll(static round => round.Get), "F1")}, "
                    + $"ratio {Measure.Spread(rounds.ConvertAll(static round => round.Get / round.Plain))}"
            );
        }

        files.ForEach(static file => file.Dispose());
    }

    private static double ReadPlainly(List<SafeFileHandle> files)
    {
        var (buffer, values) = (new byte[TierNode.ValueBytes], RandomAccess.GetLength(files[0]) / TierNode.ValueBytes);
        var startedAt = Stopwatch.GetTimestamp();
        for (var i = 0; i < Reads; i++)
        {
            RandomAccess.Read(files[Random.Shared.Next(files.Count)], buffer, Random.Shared.NextInt64(values) * TierNode.ValueBytes);
        }

        return Stopwatch.GetElapsedTime(startedAt).TotalMicroseconds / Reads;
    }

    private static async Task<double> GetAsync(TierNode node, Queue<int> numbers)
    {
        var (hits, startedAt) = (node.Store.Tier!.Loader.Hits, Stopwatch.GetTimestamp());
        for (var i = 0; i < Reads; i++)
        {
            await node.GetAsync(numbers.Dequeue());
        }

        return node.Store.Tier.Loader.Hits == hits + Reads
            ? Stopwatch.GetElapsedTime(startedAt).TotalMicroseconds / Reads
            : throw new InvalidOperationException("Not all values came from the disk.");
    }

    private static void Uncache(List<SafeFileHandle> files)
    {
        if (files.Exists(static file => Advise(file, 0, 0, DontNeed) != 0))
        {
            throw new IOException("A file could not be removed from the page cache.");
        }
    }

    [LibraryImport("libc", EntryPoint = "posix_fadvise")]
    private static partial int Advise(SafeFileHandle file, long offset, long length, int advice);
}
