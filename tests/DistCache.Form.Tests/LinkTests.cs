using System.Text.RegularExpressions;
using DistCache.Tests.Samples;
using Markdig.Renderers.Html;
using Markdig.Syntax;
using Markdig.Syntax.Inlines;

namespace DistCache.Form.Tests;

/// <summary>A reader can reach every page of the manual, and no link inside the repository is dead.</summary>
internal sealed class LinkTests
{
    [Test]
    public void Links_InsideTheRepository_LeadToAFileAndAHeading()
    {
        var anchors = Manual.Pages.ToDictionary(
            static page => Path.GetFullPath(RepositoryRoot.Combine(page)),
            static page => Manual.Parse(page).Descendants<HeadingBlock>().Select(static heading => heading.GetAttributes().Id).ToArray()
        );
        var dead =
            from page in Manual.Pages
            from link in LinksOf(page)
            where !Path.Exists(link.File) || (link.Anchor is not null && !anchors[link.File].Contains(link.Anchor))
            select $"{page}: {Path.GetFileName(link.File)}#{link.Anchor}";
        Assert.That(string.Join('\n', dead), Is.Empty);
    }

    [Test]
    public void Pages_ThatMessagesAndCommentsName_Exist()
    {
        string[] named =
        [
            .. from file in Directory.EnumerateFiles(RepositoryRoot.Combine("src"), "*.cs", SearchOption.AllDirectories)
            from match in Regex.Matches(File.ReadAllText(file), @"(?<![\w/])docs/[\w/-]+\.md")
            select match.Value,
        ];
        Assert.That(named, Is.Not.Empty);
        Assert.That(named.Where(static page => !File.Exists(RepositoryRoot.Combine(page))), Is.Empty);
    }

    [Test]
    public void Index_LinksToEveryPage() =>
        Assert.That(
            Directory
                .GetFiles(RepositoryRoot.Combine("docs"), "*.md", SearchOption.AllDirectories)
                .Where(static page => Path.GetFileName(Path.GetDirectoryName(page)) != "decisions")
                .Select(Path.GetFileName)
                .Except(LinksOf("docs/README.md").Select(static link => Path.GetFileName(link.File))),
            Is.SubsetOf(["README.md"])
        );

    private static IEnumerable<(string File, string? Anchor)> LinksOf(string page) =>
        from link in Manual.Parse(page).Descendants<LinkInline>()
        where !link.Url!.Contains("://", StringComparison.Ordinal)
        let parts = link.Url!.Split('#')
        let path = parts[0].Length == 0 ? page : Path.Combine(Path.GetDirectoryName(page)!, parts[0])
        select (Path.GetFullPath(RepositoryRoot.Combine(path)), parts.ElementAtOrDefault(1));
}
