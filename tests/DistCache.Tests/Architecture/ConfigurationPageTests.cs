using System.Text.RegularExpressions;

namespace DistCache.Tests.Architecture;

/// <summary>docs/configuration.md has a row for each option, with the default that PublicApi.txt computes.</summary>
internal sealed partial class ConfigurationPageTests
{
    private static readonly string Page = Path.Combine(Repository.Root, "docs", "configuration.md");

    [Test]
    public void ConfigurationPage_OptionsAndDefaults_AreThoseOfTheLibrary()
    {
        var expected = OptionsOf(typeof(DistCacheOptions), "").ToArray();
        var written = Row().Matches(File.ReadAllText(Page)).Select(static row => row.Value).ToArray();
        Assert.Multiple(() =>
        {
            Assert.That(
                expected.Except(written),
                Is.Empty,
                "docs/configuration.md lacks rows that begin so: add them, with what is allowed and what moving the option costs."
            );
            Assert.That(
                written.Except(expected),
                Is.Empty,
                "docs/configuration.md has rows for options that do not exist, or have another default."
            );
            Assert.That(written, Is.Unique, "An option has one row.");
        });
    }

    /// <summary>The first two cells of each option's row. A list has no setter, and so no default in PublicApi.txt: it is empty.</summary>
    private static IEnumerable<string> OptionsOf(Type type, string path)
    {
        var members = PublicApiText.Write([type], PublicApiTests.Formulas).Split('\n');
        foreach (var property in type.GetProperties())
        {
            if (property.PropertyType.Name.EndsWith("Options", StringComparison.Ordinal))
            {
                foreach (var option in OptionsOf(property.PropertyType, $"{path}{property.Name}."))
                {
                    yield return option;
                }

                continue;
            }

            var member = members.Single(line => line.Contains($" {property.Name} {{ get; ", StringComparison.Ordinal));
            var parts = member.Split("} = ", 2);
            yield return $"| `{path}{property.Name}` | `{(parts.Length == 2 ? parts[1] : "[]")}` |";
        }
    }

    [GeneratedRegex(@"^\| `[A-Z]\w*(\.\w+)+` \| `[^`]*` \|", RegexOptions.Multiline)]
    private static partial Regex Row();
}
