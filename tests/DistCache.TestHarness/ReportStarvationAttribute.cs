using System.Collections.Concurrent;
using System.Diagnostics;
using NUnit.Framework;
using NUnit.Framework.Interfaces;

namespace DistCache.TestHarness;

/// <summary>With <c>[assembly: ReportStarvation]</c>, each failed test prints when the test process was starved while the test ran.</summary>
[AttributeUsage(AttributeTargets.Assembly | AttributeTargets.Class)]
public sealed class ReportStarvationAttribute : Attribute, ITestAction
{
    private static readonly ConcurrentQueue<Starvation> Starvations = new();
    private static readonly Lazy<StarvationMeter> Meter = new(static () => new(Starvations.Enqueue));
    private static readonly ConcurrentDictionary<string, long> Starts = new();

    public ActionTargets Targets => ActionTargets.Test;

    public void BeforeTest(ITest test)
    {
        _ = Meter.Value;
        Starts[test.Id] = Stopwatch.GetTimestamp();
    }

    public void AfterTest(ITest test)
    {
        if (Starts.TryRemove(test.Id, out var start) && TestContext.CurrentContext.Result.Outcome.Status == TestStatus.Failed)
        {
            TestContext.Out.WriteLine(Starvation.Describe("the test process", Starvations, start));
        }
    }
}
