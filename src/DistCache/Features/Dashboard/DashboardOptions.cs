namespace DistCache;

/// <summary>What the dashboard shows and allows. It never shows the keys or the values of sessions and sign-ins.</summary>
public sealed class DashboardOptions
{
    /// <summary>
    /// Lists keys, as hot keys and as the results of a search. The default is true. With false, this dashboard makes no node sample or
    /// send keys, and a viewer can only look up a complete key.
    /// </summary>
    public bool ShowKeys { get; set; } = true;

    /// <summary>
    /// Shows every viewer the first 1,000 bytes of the entries that are looked up. By default only keys, owners and expirations are shown.
    /// To show values only to some viewers, use <see cref="ValuePolicy"/> instead.
    /// </summary>
    public bool ShowValues { get; set; }

    /// <summary>
    /// The name of the authorization policy that a viewer must also meet to see values, of which the first 64 KiB are shown. The default is
    /// null: nobody sees values, unless <see cref="ShowValues"/> is set.
    /// </summary>
    public string? ValuePolicy { get; set; }

    /// <summary>
    /// The name of the authorization policy that a viewer must also meet to remove entries and tags. The default is null: nobody removes
    /// anything, not even in the Development environment. Each removal is logged with the user's name and address.
    /// </summary>
    public string? RemovalPolicy { get; set; }
}
