using Markdig;
using Markdig.Extensions.AutoIdentifiers;
using Markdig.Syntax;

namespace DistCache.Tests.Samples;

/// <summary>The Markdown files that users read. Their paths are relative to the repository.</summary>
internal static class Manual
{
    private static readonly MarkdownPipeline AsOnGitHub = new MarkdownPipelineBuilder()
        .UsePipeTables()
        .UseAutoIdentifiers(AutoIdentifierOptions.GitHub)
        .Build();

    public static string[] Pages { get; } =
    [
        .. Directory
            .EnumerateFiles(RepositoryRoot.Combine("docs"), "*.md", SearchOption.AllDirectories)
            .Concat(
                Directory
                    .EnumerateDirectories(RepositoryRoot.Combine("src"))
                    .SelectMany(static project => Directory.EnumerateFiles(project, "*.md"))
            )
            .Select(static file => Path.GetRelativePath(RepositoryRoot.Folder, file).Replace('\\', '/'))
            .Append("README.md")
            .Append("samples/README.md")
            .Append(".github/SECURITY.md")
            .Order(StringComparer.Ordinal),
    ];

    public static MarkdownDocument Parse(string page) => Markdown.Parse(File.ReadAllText(RepositoryRoot.Combine(page)), AsOnGitHub);

    /// <summary>The code blocks of a language on all pages, each with its page and line.</summary>
    public static IEnumerable<(string Page, int Line, string Code)> Blocks(string language) =>
        from page in Pages
        from block in Parse(page).Descendants<FencedCodeBlock>()
        where block.Info == language
        select (page, block.Line + 1, block.Lines.ToString());
}
