using Microsoft.Extensions.Configuration;

namespace DistCache.Server.Settings;

/// <summary>Values by their full configuration keys, which are case-insensitive.</summary>
internal sealed class SettingValues() : Dictionary<string, string?>(StringComparer.OrdinalIgnoreCase)
{
    private static readonly string[] Lists =
    [
        Settings.Keys.Seeds,
        Settings.Keys.ProtectedPrefixes,
        Settings.Keys.AcceptedSecrets,
        Settings.Keys.RetiredSecrets,
        Settings.Keys.AcceptedPeerSecrets,
    ];

    /// <summary>Reads the keys that have a value or an explicit null, but not the sections above them.</summary>
    public static SettingValues From(IConfigurationBuilder source)
    {
        var (root, values) = (source.Build(), new SettingValues());
        foreach (var (key, value) in root.AsEnumerable().Where(pair => root.Providers.Any(provider => provider.TryGet(pair.Key, out _))))
        {
            values[key] = value;
        }

        return values;
    }

    public bool HasSection(string section) => Keys.Any(key => Settings.Keys.IsWithin(key, section));

    /// <summary>A list is replaced as a whole. Otherwise <c>--seeds</c> would leave the seeds of the file in effect.</summary>
    public void OverrideWith(SettingValues later)
    {
        foreach (var list in Lists.Where(later.HasSection))
        {
            RemoveWhere(key => Settings.Keys.IsWithin(key, list));
        }

        foreach (var (key, value) in later)
        {
            this[key] = value;
        }
    }

    /// <summary>Returns the keys that were removed.</summary>
    public string[] RemoveWhere(Func<string, bool> isUnwanted)
    {
        string[] unwanted = [.. Keys.Where(isUnwanted)];
        Array.ForEach(unwanted, key => Remove(key));
        return unwanted;
    }
}
