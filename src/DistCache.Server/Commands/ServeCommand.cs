using System.CommandLine;
using DistCache.Server.Hosting;
using DistCache.Server.Settings;

namespace DistCache.Server.Commands;

/// <summary>The command <c>distcache serve</c>. Each flag is a short form of one configuration key.</summary>
internal static class ServeCommand
{
    private const string LogLevels = "Trace, Debug, Information (default), Warning, Error, Critical or None.";

    private static readonly Option<string> Config = Usage.Flag<string>("--config", "file", "A JSON file with the section DistCache.");

    private static readonly (Option<string> Flag, string Key)[] Values =
    [
        For(Keys.ClusterName, "--cluster", "name", "The name of the cluster, which all servers and applications in it share."),
        For(Keys.PeerListen, "--listen", "host:port", $"The peer port, for other members. The default is {Defaults.PeerListen}."),
        For(Keys.PeerAdvertise, "--advertise", "host:port", "The address at which other members reach the peer port."),
        For(Keys.Seeds, "--seeds", "host:port,...", "The peer ports at which this server looks for the cluster."),
        For(Keys.NodeName, "--node-name", "name", "The unique name of this server. The default is its address."),
        For(Keys.RedisListen, "--redis", "host:port|off", $"The port for Redis clients. The default is {Defaults.RedisListen}."),
        For(Keys.HttpListen, "--http", "host:port|off", $"The port for dashboard and health. The default is {Defaults.HttpListen}."),
        For(Keys.SizeLimit, "--memory", "size", "The memory for entries, such as 2GB. The default is half of all memory."),
        For(Keys.Folder, "--data", "folder", "The folder in which the entries survive a restart. By default nothing is saved."),
        For(Keys.TierFolder, "--tier", "folder", "A folder on an SSD for values that do not fit into memory. It needs --tier-size."),
        For(Keys.TierSizeLimit, "--tier-size", "size", "The disk space for the folder of --tier, such as 20GB."),
        For(Keys.DefaultLogLevel, "--log-level", "level", LogLevels),
    ];

    private static readonly (Option<string> Flag, string Key)[] SecretFiles =
    [
        For(Keys.SharedSecret, "--secret-file", "file", "A file that contains the cluster's shared secret."),
        For(Keys.RedisPassword, "--redis-password-file", "file", "A file that contains the password of the Redis port."),
        For(Keys.HttpPassword, "--http-password-file", "file", "A file that contains the password of the dashboard."),
    ];

    private static readonly Option<string[]> Set = Usage.Flag<string[]>(
        "--set",
        "key=value",
        "Any other setting, such as Replication:ReplicaCount=2. This flag may be repeated."
    );

    public static Command Create()
    {
        var command = new Command("serve", "Runs a cache server until SIGTERM or Ctrl+C. By default only this machine can connect.")
        {
            Config,
        };
        foreach (var (flag, _) in Values.Concat(SecretFiles))
        {
            command.Add(flag);
        }

        command.Add(Set);
        command.SetAction(static (parsed, _) => new ServerHost(ServerSettings.Read(parsed.GetValue(Config), ReadFlags(parsed))).RunAsync());
        return command;
    }

    private static (Option<string>, string) For(string key, string name, string valueName, string description) =>
        (Usage.Flag<string>(name, valueName, $"{description}\nOverrides {Keys.VariableOf(key)}."), key);

    private static SettingValues ReadFlags(ParseResult parsed)
    {
        var values = from given in Values let value = parsed.GetValue(given.Flag) where value is not null select (given.Key, value);
        var secrets =
            from given in SecretFiles
            let path = parsed.GetValue(given.Flag)
            where path is not null
            select (given.Key, TextFile.ReadSecret(given.Flag.Name, path));
        var settings = new SettingValues();
        foreach (var (key, value) in values.Concat(secrets).Concat((parsed.GetValue(Set) ?? []).Select(ParseAssignment)))
        {
            if (!settings.TryAdd(key, value))
            {
                throw new CommandException($"The command line sets {key} twice. Remove one of the two flags.");
            }
        }

        return settings;
    }

    private static (string Key, string Value) ParseAssignment(string assignment)
    {
        if (assignment.Split('=', 2, StringSplitOptions.TrimEntries) is not [[_, ..] name, var value])
        {
            throw new CommandException($"--set is \"{assignment}\"; it must be key=value, such as Replication:ReplicaCount=2.");
        }

        // The manual writes the levels of a key with dots, and environment variables write them with two underscores.
        var path = name.Replace('.', ':').Replace("__", ":", StringComparison.Ordinal);
        var key = Keys.IsWithin(path, Keys.Root) ? path : $"{Keys.Root}:{path}";
        return Keys.IsSecret(key)
            ? throw new CommandException(
                $"--set does not accept {key}, because every user of this machine can read a command line. "
                    + $"Use the environment variable {Keys.VariableOf(key)}, or the file of --config."
            )
            : (key, value);
    }
}
