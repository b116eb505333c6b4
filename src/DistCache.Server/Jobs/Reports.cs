namespace DistCache.Server.Jobs;

/// <summary>Selects and names the members of a <see cref="ClusterReport"/>.</summary>
internal static class Reports
{
    public static MemberReport[] LiveMembers(this ClusterReport report) =>
        [.. report.Members.Where(static node => node.Member.State is not (MemberState.Dead or MemberState.Left))];

    public static MemberReport[] LiveServers(this ClusterReport report) =>
        Array.FindAll(report.LiveMembers(), static node => node.Member.Role == ClusterRole.Server);

    public static string[] Names(this IEnumerable<MemberReport> nodes) => [.. nodes.Select(static node => node.Member.NodeName)];

    public static string Listed(this IEnumerable<MemberReport> nodes) => string.Join(", ", nodes.Names());
}
