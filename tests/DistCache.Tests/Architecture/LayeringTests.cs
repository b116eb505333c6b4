namespace DistCache.Tests.Architecture;

internal sealed class LayeringTests
{
    [Test]
    public void Library_Folders_UseOnlyWhatTheMapAllows() => Assert.That(LayerMap.FindForbiddenUses(SourceFile.ReadLibrary()), Is.Empty);

    [Test]
    public void Library_Files_StandWhereTheirNamespaceSays() => Assert.That(LayerMap.FindMisplaced(SourceFile.ReadLibrary()), Is.Empty);

    [Test]
    public void Library_Sources_AreFoundWithTheirTypes()
    {
        var types = SourceFile
            .ReadLibrary()
            .SelectMany(file => file.Types, (file, type) => (file.Folder, type.Name, type.IsPublic))
            .ToList();
        Assert.That(
            types,
            Does.Contain(("Partitioning", "SlotMap", false))
                .And.Contain(("Entries", "EntryVersion", false))
                .And.Contain(("Protocol", "WriteAck", true))
                .And.Contain((LayerMap.Root, "DistCacheOptions", true))
        );
    }

    [Test]
    public void Library_Project_HasNoUsingsOfItsOwn() =>
        Assert.That(
            File.ReadAllText(Path.Combine(Repository.LibrarySources, "DistCache.csproj")),
            Does.Not.Contain("<Using "),
            "A using for all files hides from the map what each of them uses: say it in the files that need it."
        );

    // What the map forbids, in every form in which C# lets one say it.
    [TestCase(
        "Partitioning/A.cs",
        "using DistCache.Storage; namespace DistCache.Partitioning; class A { Tier _tier; }",
        "Storage",
        TestName = "Using"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "using static DistCache.Storage.Tier; namespace DistCache.Partitioning; class A;",
        "Storage",
        TestName = "Static using"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "using T = DistCache.Storage.Tier; namespace DistCache.Partitioning; class A;",
        "Storage",
        TestName = "Alias"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "global using DistCache.Protocol; namespace DistCache.Partitioning; class A;",
        "global",
        TestName = "Global using"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A : global::DistCache.Storage.Tier;",
        "Storage",
        TestName = "Full name"
    )]
    [TestCase("Partitioning/A.cs", "namespace DistCache.Partitioning; class A : Storage.Tier;", "Storage", TestName = "Relative namespace")]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { Policy _policy; }",
        "Storage",
        TestName = "Field of a public type"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { object B = Policy.Lru; }",
        "Storage",
        TestName = "Value of a public type"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { object B() => new List<Policy>(); }",
        "Storage",
        TestName = "Type argument"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { object B() => new Policy(); }",
        "Storage",
        TestName = "New"
    )]
    [TestCase("Partitioning/A.cs", "namespace DistCache.Partitioning; class A() : Policy(1);", "Storage", TestName = "Base")]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { object B = DistCache.Policy.Lru; }",
        "Storage",
        TestName = "Full name of a public type"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { string B() => $\"{nameof(Policy)}\"; }",
        "Storage",
        TestName = "Hole of a string"
    )]
    [TestCase(
        "Entries/A.cs",
        "using DistCache.Protocol; namespace DistCache.Entries; class A { Name _name; }",
        "Protocol",
        TestName = "Upwards from the bottom"
    )]
    [TestCase(
        "Protocol/A.cs",
        "using DistCache.Diagnostics; namespace DistCache.Protocol; class A;",
        "Diagnostics",
        TestName = "Values that log"
    )]
    [TestCase(
        "Replication/A.cs",
        "using DistCache.Transport; namespace DistCache.Replication; class A(Server server);",
        "Transport",
        TestName = "Past the seam"
    )]
    [TestCase(
        "Storage/A.cs",
        "namespace DistCache.Storage; class A { Options _options; }",
        "(root)",
        TestName = "The public face from below"
    )]
    [TestCase(
        "A.cs",
        "using DistCache.Hosting; namespace DistCache; class A { Start _start; }",
        "Hosting",
        TestName = "Hosting from the root"
    )]
    public void FindForbiddenUses_OneForbiddenUse_IsReportedWithFolderAndRemedy(string path, string source, string named)
    {
        var found = LayerMap.FindForbiddenUses([.. Library(), new SourceFile(path, source)]).ToList();
        Assert.That(found, Is.Not.Empty);
        Assert.That(found, Has.All.StartsWith($"{path}(1): ").And.All.Contain(named).And.All.Contain("Remedy:"));
    }

    [TestCase(
        "Partitioning/A.cs",
        "using DistCache.Protocol; using DistCache.Entries; namespace DistCache.Partitioning; class A { Name _name; Value _value; }",
        TestName = "Downwards"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; /// <see cref=\"Policy\"/>\nclass A; // Policy",
        TestName = "Comment"
    )]
    [TestCase("Partitioning/A.cs", "namespace DistCache.Partitioning; class A { string B = \"Policy\"; }", TestName = "String")]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { int B(C c) => c.Policy + c.Memory.Length; }",
        TestName = "Member of that name"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { int Policy(int b) => b + Policy(1); }",
        TestName = "Method of that name"
    )]
    [TestCase(
        "Partitioning/A.cs",
        "namespace DistCache.Partitioning; class A { class Tier; Memory<byte> _memory; }",
        TestName = "Names of types out of sight"
    )]
    [TestCase(
        "Hosting/A.cs",
        "using DistCache.Transport; namespace DistCache.Hosting; class A { Policy _policy; Server _server; Options _options; }",
        TestName = "Hosting"
    )]
    public void FindForbiddenUses_AllowedUse_IsNotReported(string path, string source) =>
        Assert.That(LayerMap.FindForbiddenUses([.. Library(), new SourceFile(path, source)]), Is.Empty);

    [TestCase("Utils/A.cs", "namespace DistCache.Utils; internal class A;", TestName = "Unknown folder")]
    [TestCase("Partitioning/A.cs", "namespace DistCache.Entries; internal class A;", TestName = "Namespace of another folder")]
    [TestCase("Partitioning/A.cs", "namespace DistCache; internal class A;", TestName = "Internal type in the public namespace")]
    [TestCase("Partitioning/A.cs", "namespace DistCache.Partitioning; public class A;", TestName = "Public type in an internal namespace")]
    public void FindMisplaced_FileInTheWrongPlace_IsReported(string path, string source) =>
        Assert.That(LayerMap.FindMisplaced([new SourceFile(path, source)]).ToList(), Has.Count.EqualTo(1).And.All.StartsWith(path));

    private static IEnumerable<SourceFile> Library() =>
        [
            new("Entries/Value.cs", "namespace DistCache.Entries; internal readonly record struct Value(int Number);"),
            new("Protocol/Name.cs", "namespace DistCache.Protocol; internal readonly record struct Name;"),
            new("Storage/Tier.cs", "namespace DistCache.Storage; internal sealed class Tier { }"),
            new("Storage/Policy.cs", "namespace DistCache; public record Policy(int Number);"),
            new("Diagnostics/Log.cs", "namespace DistCache.Diagnostics; internal static partial class Log { }"),
            new("Transport/Server.cs", "namespace DistCache.Transport; internal delegate void Server(int port);"),
            new("Hosting/Start.cs", "namespace DistCache.Hosting; internal interface Start { }"),
            new("Options.cs", "namespace DistCache; public sealed record Options;"),
        ];
}
