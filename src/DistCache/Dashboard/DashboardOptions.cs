namespace DistCache;

/// <summary>What the dashboard shows.</summary>
public sealed class DashboardOptions
{
    /// <summary>
    /// Lists keys, as hot keys and as the results of a search. The default is true. With false, this dashboard makes no node sample or
    /// send keys, and a viewer can only look up a complete key.
    /// </summary>
    public bool ShowKeys { get; set; } = true;

    /// <summary>Shows the values of the entries that are looked up. By default only keys, owners and expirations are shown.</summary>
    public bool ShowValues { get; set; }
}
