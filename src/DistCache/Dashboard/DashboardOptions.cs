namespace DistCache;

/// <summary>What the dashboard shows.</summary>
public sealed class DashboardOptions
{
    /// <summary>Shows the values of the entries that are looked up. By default only keys, owners and expirations are shown.</summary>
    public bool ShowValues { get; set; }
}
