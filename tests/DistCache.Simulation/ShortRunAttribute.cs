using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;

namespace DistCache.Simulation;

/// <summary>
/// Limits the cases of a scenario in the short run. Cases with a parameter <c>seed</c> above 1 or <c>nodes</c> above 5 get the
/// categories <c>Slow</c> and <c>Extended</c>.
/// </summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class ShortRunAttribute : CombinatorialAttribute, ITestBuilder
{
    private const int LastSeed = 1;
    private const int MostNodes = 5;

    /// <summary>Of the remaining cases of a costly scenario, the short run has only one in this many.</summary>
    public int OneCaseIn { get; set; } = 1;

    IEnumerable<TestMethod> ITestBuilder.BuildFrom(IMethodInfo method, Test? suite)
    {
        var names = method.GetParameters().Select(static parameter => parameter.ParameterInfo.Name).ToArray();
        var remaining = 0;
        foreach (var test in BuildFrom(method, suite))
        {
            if (names.Zip(test.Arguments, IsAboveLimit).Contains(true) || remaining++ % OneCaseIn > 0)
            {
                test.Properties.Add(PropertyNames.Category, "Slow");
                test.Properties.Add(PropertyNames.Category, "Extended");
            }

            yield return test;
        }
    }

    private static bool IsAboveLimit(string? name, object? value) =>
        value is int number && ((name == "seed" && number > LastSeed) || (name == "nodes" && number > MostNodes));
}
