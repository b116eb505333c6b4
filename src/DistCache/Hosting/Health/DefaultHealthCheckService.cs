namespace Microsoft.Extensions.Diagnostics.HealthChecks;

// Only a log category, with the full name of the framework's internal class. ProbeLog registers the logger of that class, which hides the
// container's open generic ILogger<>. Asking for the logger of this class reaches the open generic in any container.
internal sealed class DefaultHealthCheckService;
