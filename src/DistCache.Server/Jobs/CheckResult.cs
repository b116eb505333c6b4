namespace DistCache.Server.Jobs;

/// <summary>The answer of <c>check</c>.</summary>
internal sealed record CheckResult(string Cluster, int Members, Finding[] Findings)
{
    public bool Safe => !Findings.Any(static finding => finding.Level == Finding.Unsafe);
}

/// <summary>One problem of one or more nodes. Only the level <see cref="Unsafe"/> decides the exit code.</summary>
internal sealed record Finding(string Id, string[] Nodes, string Problem, string Remedy, string Level = Finding.Unsafe)
{
    public const string Unsafe = "unsafe";
    public const string Note = "note";
    public const string Allowed = "allowed";
}
