using System.Xml.Linq;
using Microsoft.CodeAnalysis;

namespace DistCache.Tests.Architecture;

/// <summary>
/// The build rejects the clocks, randomness and threads in BannedSymbols.txt. These tests find the mistakes that would disable a
/// ban without any message: a list that the analyzer does not get, a misspelled symbol, and too wide an exemption in .editorconfig.
/// </summary>
[Category("Slow")]
[Category("Untimed")]
internal sealed class BannedSymbolsTests
{
    [Test]
    public void Project_Analyzer_GetsTheBans() =>
        Assert.That(
            XDocument
                .Load(Path.Combine(Repository.Sources, "DistCache", "DistCache.csproj"))
                .Descendants()
                .Select(static item => (item.Name.LocalName, item.Attribute("Include")?.Value)),
            Does.Contain(("PackageReference", "Microsoft.CodeAnalysis.BannedApiAnalyzers"))
                .And.Contain(("AdditionalFiles", "BannedSymbols.txt"))
        );

    [Test]
    public void Bans_EachOne_NamesAnExistingSymbolAndARemedy()
    {
        var bans = File.ReadLines(Path.Combine(Repository.Sources, "DistCache", "BannedSymbols.txt"))
            .Where(static line => line.Length > 0 && !line.StartsWith("//", StringComparison.Ordinal))
            .ToArray();

        Assert.That(bans, Is.Not.Empty);
        Violations.AssertNone(
            bans.Where(static ban =>
                ban.Split(';') is not [var id, { Length: > 0 }]
                || DocumentationCommentId.GetSymbolsForDeclarationId(id, SourceCode.Dependencies).IsEmpty
            )
        );
    }

    [Test]
    public void Bans_InANewFile_ApplyToAllLayersExceptThoseThatNeedTheMachine()
    {
        var path = Path.Combine(Repository.Root, ".editorconfig");
        var settings = AnalyzerConfigSet.Create<AnalyzerConfig[]>([AnalyzerConfig.Parse(File.ReadAllText(path), path)]);

        var exempt = LayerMap
            .Folders.Values.Select(static folder => Path.Combine(Repository.Sources, folder))
            .Where(folder =>
                settings.GetOptionsForSourcePath(Path.Combine(folder, "New.cs")).TreeOptions["RS0030"] != ReportDiagnostic.Error
            )
            .Select(Path.GetFileName);

        Assert.That(exempt, Is.EquivalentTo(["Dashboard", "Diagnostics", "Guarding", "Hosting", "OutputCache", "Transport"]));
    }
}
