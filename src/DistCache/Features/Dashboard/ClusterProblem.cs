using DistCache.Diagnostics;

namespace DistCache.Dashboard;

/// <summary>A problem that one or more members report in the same words.</summary>
/// <param name="Text">The names of the members, and their text.</param>
/// <param name="IsSevere">Visitors notice the problem, or it needs a person. It makes the bar red.</param>
/// <param name="IsNote">The problem changes the status of no health check.</param>
internal sealed record ClusterProblem(string Text, bool IsSevere, bool IsNote)
{
    private static readonly string[] Severe =
    [
        ProblemIds.NotAdmitted,
        ProblemIds.Refused,
        ProblemIds.NoServer,
        ProblemIds.TooFewMembers,
        ProblemIds.ProtectedEvicted,
    ];

    /// <summary>The problems of all members, the worst first.</summary>
    public static ClusterProblem[] Of(MemberPicture[] members) =>
        [
            .. from member in members
            from problem in ProblemsOf(member.Status)
            group member by (IsSevere: Severe.Contains(problem.Id), problem.Health, problem.IsNote, problem.Text) into same
            orderby same.Key.IsSevere descending, same.Key.Health
            select new ClusterProblem($"{Verdict.Names([.. same])}: {same.Key.Text}", same.Key.IsSevere, same.Key.IsNote),
        ];

    private static IEnumerable<NodeProblem> ProblemsOf(NodeStatus? status) =>
        status?.Problems ?? ProblemsOfRelease05(status).OfType<NodeProblem>();

    private static NodeProblem?[] ProblemsOfRelease05(NodeStatus? status) =>
        [
            NodeProblem.Unhealthy(ProblemIds.NotReady, status?.Admission is null ? null : "The node is not ready. Its log says why."),
            NodeProblem.Degraded(ProblemIds.Disk, status?.Troubles?.FileProblem ?? status?.Tier?.Problem),
            NodeProblem.Degraded(ProblemIds.NoQuorum, status?.Troubles?.LacksMajority == true ? "Renewing locks are refused." : null),
        ];
}
