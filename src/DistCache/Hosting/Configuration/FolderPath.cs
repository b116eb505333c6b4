using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;
using DistCache.Diagnostics;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>Checks <see cref="PersistenceOptions.Folder"/>, and fills in its placeholders.</summary>
internal static partial class FolderPath
{
    private const string Node = "{node}";
    private const string Port = "{port}";

    /// <summary>
    /// The path for this node. The name cannot leave the folder: each byte that is not safe in a file name becomes <c>%XX</c>.
    /// </summary>
    public static string Resolve(string folder, NodeName name, int port) =>
        Placeholder()
            .Replace(folder, match => Is(match, Node) ? Escape(name.ToString())
                : Is(match, Port) ? port.ToString(CultureInfo.InvariantCulture)
                : match.Value);

    /// <summary>Why the setting is refused; null if it is valid.</summary>
    public static string? Check(string folder, ClusterOptions cluster)
    {
        if (string.IsNullOrWhiteSpace(folder) || folder.Contains('\0', StringComparison.Ordinal))
        {
            return $"Persistence.Folder is \"{folder}\"; it must be the path of a folder that only this node uses, or not be set.";
        }

        var hasRandomPort = cluster.Listen is { } listen && PeerAddressRange.TryParse(listen, out var range) && range.FirstPort == 0;
        var needsPort = Has(folder, Port) || (Has(folder, Node) && cluster is { NodeName: null, Advertise: null });
        return hasRandomPort && needsPort
            ? $"Persistence.Folder is \"{folder}\", but Cluster.Listen has the port 0, so each start would use another folder. "
                + $"Listen on a fixed port or a range of ports, or use {Node} with Cluster.NodeName."
            : null;
    }

    public static void WarnIfUnused(PersistenceOptions options, ILogger logger)
    {
        if (options is { Folder: null, OnMissingMembers: not OnMissingMembers.Wait })
        {
            Log.PersistenceSettingUnused(logger, "Persistence.OnMissingMembers", "Persistence.Folder is not set");
        }

        foreach (var match in Placeholder().Matches(options.Folder ?? "").Where(static match => !Is(match, Node) && !Is(match, Port)))
        {
            Log.PersistenceSettingUnused(
                logger,
                $"{match.Value} in Persistence.Folder",
                $"the placeholders are {Node} and {Port}, so it stays in the path as it is"
            );
        }
    }

    private static bool Has(string folder, string placeholder) => folder.Contains(placeholder, StringComparison.OrdinalIgnoreCase);

    private static bool Is(Match match, string placeholder) => match.Value.Equals(placeholder, StringComparison.OrdinalIgnoreCase);

    private static string Escape(string name)
    {
        var bytes = Encoding.UTF8.GetBytes(name);
        return string.Concat(bytes.Select((code, i) => IsSafe((char)code, i) ? $"{(char)code}" : $"%{code:X2}"));

        // Windows drops a dot at the end, and ".." is the parent folder.
        bool IsSafe(char character, int i) =>
            char.IsAsciiLetterOrDigit(character) || character is '-' or '_' || (character == '.' && i < bytes.Length - 1);
    }

    [GeneratedRegex(@"\{[A-Za-z]+\}")]
    private static partial Regex Placeholder();
}
