using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;

namespace DistCache.Tests.Architecture;

/// <summary>
/// Keeps waiting out of the code that decides, and dangerous APIs in few files. The build bans clocks, randomness and threads:
/// see <see cref="BannedSymbolsTests"/>.
/// </summary>
[Category("Slow")]
[Category("Untimed")]
internal sealed class PurityTests
{
    private const string Clock = "DistCache/Basics/Entries/HybridClock.cs";

    private static readonly SyntaxKind[] WaitingKeywords = [SyntaxKind.AsyncKeyword, SyntaxKind.AwaitKeyword, SyntaxKind.LockKeyword];

    private static readonly Rule[] Rules =
    [
        new(
            Within: ["DistCache/Parts/Partitioning/", "DistCache/Basics/Entries/", "DistCache/Parts/Membership/Swim"],
            Except: [Clock],
            WaitingKeywords,
            static use => IsThreading(use.Type) || use.Type.Name == nameof(TimeProvider),
            "this code decides without waiting. Take the time and all other input as arguments, and return what is to be done."
        ),
        new(
            Within: [Clock],
            Except: [],
            WaitingKeywords,
            static use => IsThreading(use.Type) && use.Type.Name is not (nameof(Interlocked) or nameof(Volatile)),
            "every message passes through this clock. Use only Interlocked and Volatile."
        ),
        new(
            Within: ["DistCache/", "DistCache.Redis/"],
            Except:
            [
                "DistCache/Parts/Storage/Pages/PageMemory.cs",
                "DistCache/Parts/Storage/Pages/VirtualMemory.cs",
                "DistCache/Hosting/Tier/PageCache.cs",
                "DistCache/Basics/Entries/NativeArray.cs",
            ],
            [SyntaxKind.UnsafeKeyword],
            static use =>
                (use.Type.Name is "Marshal" or "NativeMemory" && !use.Name.Contains("PInvokeError", StringComparison.Ordinal))
                || use.Name is "Unsafe.Add" or "Unsafe.AsPointer",
            "only PageMemory, VirtualMemory, PageCache and NativeArray know addresses. Ask them for a reference or a span."
        ),
        new(
            Within: ["DistCache/", "DistCache.Redis/"],
            Except:
            [
                "DistCache/Parts/Transport/Codec/BodyReader.cs",
                "DistCache/Parts/Transport/Codec/BodyWriter.cs",
                "DistCache.Redis/Values/CollectionValue.cs",
                "DistCache.Redis/Scripts/Libraries/MessagePackFunctions.cs",
            ],
            [],
            static use =>
                use.Type.Name is "MessagePackReader" or "MessagePackWriter" or "MessagePackSerializer" or "MessagePackSerializerOptions",
            "use BodyReader, which checks what peers send, and BodyWriter. MessagePack's serializers emit code, which native AOT forbids."
        ),
    ];

    [Test]
    public void Library_Files_KeepTheRules() => Violations.AssertNone(FindViolations(SourceCode.Library));

    /// <summary>After a file was moved, its rule would otherwise check nothing.</summary>
    [Test]
    public void Rules_Paths_Exist() =>
        Violations.AssertNone(
            Rules
                .SelectMany(static rule => rule.Within.Concat(rule.Except))
                .Where(static path => !SourceCode.Library.Files.Any(file => file.FilePath.StartsWith(path, StringComparison.Ordinal)))
        );

    [TestCase("DistCache/Parts/Partitioning/A.cs", "object B() => Task.CompletedTask;", "without waiting")]
    [TestCase("DistCache/Basics/Entries/A.cs", "void B() { lock (this) { } }", "without waiting")]
    [TestCase("DistCache/Parts/Membership/Swim.cs", "async void B() { }", "without waiting")]
    [TestCase("DistCache/Parts/Membership/Swim.cs", "TimeProvider _time;", "without waiting")]
    [TestCase(Clock, "Lock _lock;", "only Interlocked")]
    [TestCase("DistCache/Parts/Storage/A.cs", "unsafe void B() { }", "know addresses")]
    [TestCase("DistCache.Redis/A.cs", "int B(int c) => System.Runtime.CompilerServices.Unsafe.Add(ref c, 1);", "know addresses")]
    [TestCase("DistCache/Parts/Transport/A.cs", "object B() => MessagePack.MessagePackSerializer.Serialize(1);", "use BodyReader")]
    public void FindViolations_BrokenRule_IsReportedWithItsRemedy(string path, string member, string remedy) =>
        Assert.That(
            FindViolations(new SourceCode([(path, $"class A {{ {member} }}")])).ToArray(),
            Is.Not.Empty.And.All.StartsWith($"{path}(1): ").And.All.Contain(remedy)
        );

    [TestCase("DistCache/Parts/Partitioning/A.cs", "string Task => \"lock\"; /* await */")]
    [TestCase("DistCache/Node/Routing/A.cs", "async Task B() => await Task.CompletedTask;")]
    [TestCase(Clock, "long _now; long B(TimeProvider time) => Interlocked.Exchange(ref _now, time.GetTimestamp());")]
    [TestCase("DistCache/Parts/Storage/Pages/PageMemory.cs", "unsafe void B() { }")]
    public void FindViolations_AllowedCode_IsNotReported(string path, string member) =>
        Violations.AssertNone(FindViolations(new SourceCode([(path, $"class A {{ {member} }}")])));

    private static IEnumerable<string> FindViolations(SourceCode code) => Rules.SelectMany(rule => rule.FindViolations(code)).Distinct();

    private static bool IsThreading(INamedTypeSymbol type) =>
        type.ContainingNamespace?.ToDisplayString().StartsWith("System.Threading", StringComparison.Ordinal) == true;

    /// <summary>Forbids keywords and uses of types in the files whose paths begin with one of <paramref name="Within"/>.</summary>
    private sealed record Rule(string[] Within, string[] Except, SyntaxKind[] Keywords, Func<TypeUse, bool> IsForbidden, string Remedy)
    {
        public IEnumerable<string> FindViolations(SourceCode code)
        {
            var files = code.Files.Where(file => AppliesTo(file.FilePath)).ToHashSet();
            var keywords = files
                .SelectMany(static file => file.GetRoot().DescendantTokens())
                .Where(token => Keywords.Contains(token.Kind()))
                .Select(token => $"{SourceCode.PlaceOf(token.GetLocation())}: {token.Text}. Remedy: {Remedy}");
            var uses = code
                .Uses.Where(use => files.Contains(use.Node.SyntaxTree) && IsForbidden(use))
                .Select(use => $"{use.Place}: {use.Name}. Remedy: {Remedy}");
            return keywords.Concat(uses);
        }

        private bool AppliesTo(string path) =>
            Within.Any(start => path.StartsWith(start, StringComparison.Ordinal)) && !Except.Contains(path);
    }
}
