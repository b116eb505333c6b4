namespace DistCache.Form.Tests;

/// <summary>The README copies figures from the benchmarks, and must follow when they are measured again.</summary>
internal sealed class ReadmeFigureTests
{
    private static readonly string[] Nodes = ["2", "3", "5", "10"];

    /// <param name="row">The start of a pair of rows in the README, for the typical and the even load.</param>
    /// <param name="table">A heading that only the benchmark's table has.</param>
    /// <param name="column">The heading of the figures in that table.</param>
    [TestCase("Throughput", "Callers per node", "As a multiple of Redis")]
    [TestCase("p99 latency", "Callers per node", "p99 vs. Redis")]
    [TestCase("Mean latency", "Mean (µs)", "As a multiple of Redis")]
    public void Table_OfTheReadme_HasTheFiguresOfTheBenchmarks(string row, string table, string column)
    {
        var measured = RowsFrom("docs/reference/benchmarks.md", cells => cells.Contains(table));
        var index = Array.IndexOf(measured[0], column);
        var copied = RowsFrom("README.md", cells => cells[0].StartsWith(row, StringComparison.Ordinal));

        foreach (var (load, cells) in ((string[])["typical", "even"]).Zip([copied[0], copied[1]]))
        {
            var figures = Nodes.Select(nodes =>
                measured.Single(one => one[0] == nodes && one[1].StartsWith(load, StringComparison.Ordinal))[index].Split(' ')[0]
            );
            Assert.That(cells[1..], Is.EqualTo(figures.Prepend(load)));
        }
    }

    /// <summary>The cells of a table, from the first matching row to the table's end.</summary>
    private static string[][] RowsFrom(string page, Func<string[], bool> isFirst) =>
        [
            .. File.ReadLines(RepositoryRoot.Combine(page))
                .Select(static line => line.StartsWith('|') ? line[1..^1].Split('|', StringSplitOptions.TrimEntries) : [])
                .SkipWhile(cells => cells.Length == 0 || !isFirst(cells))
                .TakeWhile(static cells => cells.Length > 0),
        ];
}
