using System.Text.RegularExpressions;

namespace DistCache.Tests.Architecture;

/// <summary>docs/reference/configuration.md has a row for each option, with its default.</summary>
internal sealed partial class ConfigurationPageTests
{
    private static readonly string Page = Path.Combine(Repository.Root, "docs", "reference", "configuration.md");

    [Test]
    public void ConfigurationPage_OptionsAndDefaults_AreThoseOfTheLibrary()
    {
        var expected = OptionDefaults
            .Of(typeof(DistCacheOptions))
            .Select(static option => $"| `{option.Name}` | `{option.Default}` |")
            .ToArray();
        var written = Row().Matches(File.ReadAllText(Page)).Select(static row => row.Value).ToArray();
        Assert.Multiple(() =>
        {
            Assert.That(
                expected.Except(written),
                Is.Empty,
                "docs/reference/configuration.md lacks rows that begin so: add them, with what is allowed and what moving the option costs."
            );
            Assert.That(
                written.Except(expected),
                Is.Empty,
                "docs/reference/configuration.md has rows for options that do not exist, or have another default."
            );
            Assert.That(written, Is.Unique, "An option has one row.");
        });
    }

    [GeneratedRegex(@"^\| `[A-Z]\w*(\.\w+)*` \| `[^`]*` \|", RegexOptions.Multiline)]
    private static partial Regex Row();
}
