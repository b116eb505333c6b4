namespace DistCache.Server.Jobs;

/// <summary>The jobs that a command can do through either the peer ports or the HTTP port of a server.</summary>
internal interface IJobs : IDisposable
{
    Task<ClusterStatus> ReadStatusAsync(CancellationToken cancellationToken);

    Task<CheckResult> CheckAsync(CancellationToken cancellationToken);

    /// <summary>Without a name, a server answers for itself, and the peer ports answer for any one server.</summary>
    Task<StopAnswer> MayStopAsync(string? node, CancellationToken cancellationToken);
}

/// <summary>The answer of <c>may-stop</c>. The node is null if all servers were asked.</summary>
internal sealed record StopAnswer(string? Node, bool MayStop, string Reason);

/// <summary>The servers that have saved their entries.</summary>
internal sealed record SaveResult(IReadOnlyList<string> Servers);

/// <summary>Whether the majority rule had counted on the node.</summary>
internal sealed record ForgetResult(string Node, bool Forgotten);
