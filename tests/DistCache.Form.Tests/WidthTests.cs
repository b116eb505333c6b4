namespace DistCache.Form.Tests;

internal sealed class WidthTests
{
    /// <summary>The formatter wraps neither comments nor strings.</summary>
    [Test]
    public void Library_Lines_FitIn140Columns()
    {
        string[] files =
        [
            .. from path in Directory.EnumerateFiles(RepositoryRoot.Combine("src"), "*.cs", SearchOption.AllDirectories)
            let file = Path.GetRelativePath(RepositoryRoot.Folder, path)
            where !file.Split(Path.DirectorySeparatorChar).Contains("obj")
            select file,
        ];
        var tooWide =
            from file in files
            from line in File.ReadLines(RepositoryRoot.Combine(file)).Index()
            where line.Item.Length > 140
            select $"{file}({line.Index + 1}): the line has {line.Item.Length} columns. Wrap the comment or split the string.";

        Assert.That(files, Is.Not.Empty);
        Assert.That(string.Join('\n', tooWide), Is.Empty);
    }
}
