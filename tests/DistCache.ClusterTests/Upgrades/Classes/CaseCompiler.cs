using System.Reflection;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;

namespace DistCache.ClusterTests.Classes;

/// <summary>Compiles a batch of cases at once.</summary>
internal static class CaseCompiler
{
    private static readonly MetadataReference[] References =
    [
        .. from name in (string[])["Private.CoreLib", "Runtime", "Collections", "Linq", "Text.Json"]
        select MetadataReference.CreateFromFile(Assembly.Load($"System.{name}").Location),
    ];

    /// <summary>The serializer reads IL, which differs between Debug and Release. So the cases with odd seeds are not optimized.</summary>
    public static Trial[] Compile(ClassCase[] cases) =>
        [
            .. cases
                .GroupBy(static one => int.IsOddInteger(one.Seed) ? OptimizationLevel.Debug : OptimizationLevel.Release)
                .SelectMany(static group => Compile([.. group], group.Key)),
        ];

    private static IEnumerable<Trial> Compile(ClassCase[] cases, OptimizationLevel level)
    {
        var sources = cases.Select(static (one, index) => $"namespace Case{index};\n{CaseSource.Of(one)}").Append(CaseSource.Shared);
        var compilation = CSharpCompilation.Create(
            $"Cases{Guid.NewGuid():N}",
            sources.Select(static source => CSharpSyntaxTree.ParseText(source)),
            References,
            new CSharpCompilationOptions(OutputKind.DynamicallyLinkedLibrary, optimizationLevel: level, warningLevel: 0)
        );
        using var image = new MemoryStream();
        if (compilation.Emit(image).Diagnostics.FirstOrDefault(static one => one.Severity == DiagnosticSeverity.Error) is { } error)
        {
            throw new InvalidOperationException($"{error}\n{error.Location.SourceTree}");
        }

        var assembly = Assembly.Load(image.ToArray());
        return cases.Select((one, index) => new Trial(one, assembly.GetType($"Case{index}.Stored")!.GetMethod("Make")!));
    }
}
