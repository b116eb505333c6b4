namespace DistCache;

/// <summary>What the dashboard shows.</summary>
public sealed class DashboardOptions
{
    /// <summary>Shows the values of the entries that are looked up. By default only owners, versions and expirations are shown.</summary>
    public bool ShowValues { get; set; }
}
