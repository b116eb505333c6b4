namespace DistCache.Tests.Architecture;

internal static class Violations
{
    /// <summary>Prints every violation in full, one a line. NUnit's <c>Is.Empty</c> prints only the first ten.</summary>
    public static void AssertNone(IEnumerable<string> violations)
    {
        string[] found = [.. violations];
        Assert.That(found, Has.Length.Zero, string.Join('\n', found));
    }
}
