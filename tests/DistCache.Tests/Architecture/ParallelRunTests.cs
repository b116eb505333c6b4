using System.Reflection;

namespace DistCache.Tests.Architecture;

internal sealed class ParallelRunTests
{
    /// <summary>NUnit ignores the attribute on a method with cases, and runs the cases beside the tests of other fixtures.</summary>
    [Test]
    public void TestsWithCases_ThatMustRunAlone_SaySoOnTheirFixture() =>
        Assert.That(
            typeof(ParallelRunTests)
                .Assembly.GetTypes()
                .SelectMany(static type => type.GetMethods())
                .Where(static method => method.IsDefined(typeof(NonParallelizableAttribute)) && HasCases(method))
                .Select(static method => $"{method.DeclaringType!.Name}.{method.Name}"),
            Is.Empty,
            "Move [NonParallelizable] from these methods to their fixtures."
        );

    private static bool HasCases(MethodInfo method) =>
        method.GetParameters().Any(static parameter => parameter.ParameterType != typeof(CancellationToken));
}
