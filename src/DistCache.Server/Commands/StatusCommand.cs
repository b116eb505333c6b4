using System.CommandLine;
using DistCache.Server.Jobs;
using DistCache.Server.Output;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DistCache.Server.Commands;

/// <summary>The command <c>distcache status</c>.</summary>
internal static class StatusCommand
{
    public static Command Create() =>
        new Command("status", "Prints the members of a running cluster, with their entries and memory.").WithJob(RunAsync);

    private static async Task<int> RunAsync(ParseResult parsed, IJobs jobs, CancellationToken cancellationToken)
    {
        var status = await jobs.ReadStatusAsync(cancellationToken);
        Answer.Print(parsed, status, StatusTable.Format(status));
        return status.Health == nameof(HealthStatus.Unhealthy)
            ? throw new CommandException($"The server {status.Server} is not ready. {status.Description} Ask another server.")
            : ExitCodes.Done;
    }
}
