using DistCache.Membership;
using DistCache.Protocol;

namespace DistCache.Simulation.Checkers;

/// <summary>
/// Checks that the views agree after the faults. Each running node sees exactly the running nodes as alive, and all nodes build their slot
/// maps from the same members.
/// </summary>
internal sealed class OneView : IChecker
{
    public void CheckQuiet(Simulation simulation) => Assert.That(Difference(simulation), Is.Null, () => simulation.Describe());

    /// <summary>Describes the first difference between the views; null if they agree.</summary>
    public static string? Difference(Simulation simulation)
    {
        var running = simulation.RunningNodes.ToArray();
        var expected = running.ToDictionary(node => node.Identity.Name, node => node.Identity);
        HashSet<string>? table = null;
        foreach (var node in running)
        {
            var process = node.Process.Membership;
            var present = process.View.Members.Where(member => member.State is not (MemberState.Dead or MemberState.Left)).ToArray();
            if (present.Length != expected.Count || present.Any(member => !IsExpected(member, expected)))
            {
                return $"{node.Name} sees {process}, and {string.Join(' ', running.Select(other => other.Identity))} are running.";
            }

            var settled = process.Settled.ToHashSet(StringComparer.Ordinal);
            if (!(table ??= settled).SetEquals(settled))
            {
                return $"{node.Name} builds its table from {string.Join(' ', settled)}, another from {string.Join(' ', table)}.";
            }
        }

        return null;
    }

    private static bool IsExpected(Member member, Dictionary<NodeName, NodeIdentity> expected) =>
        member.State == MemberState.Alive && expected.GetValueOrDefault(member.Name) == member.Record.Identity;
}
