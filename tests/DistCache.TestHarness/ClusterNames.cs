using NUnit.Framework;

namespace DistCache.TestHarness;

/// <summary>
/// Keeps the nodes of different tests apart. A node goes on dialling a seed or member that has stopped, and the system may give that port
/// to a node of another test. With the same cluster name the two clusters would merge.
/// </summary>
public static class ClusterNames
{
    /// <summary>A cluster name that no other running test has, in this or another process.</summary>
    public static string OfThisTest => $"test-{Environment.ProcessId}-{TestContext.CurrentContext.Test.ID}";
}
