using System.CommandLine;
using DistCache.Server.Output;
using DistCache.Server.Settings;

namespace DistCache.Server.Commands;

/// <summary>The command <c>distcache secret</c>.</summary>
internal static class SecretCommand
{
    private static readonly SettingFlags Flags = new(SettingFlags.AppSecretFile);

    private static readonly Option<bool> Peer = new("--peer")
    {
        Description = "Prints the peer secret of the application's Secret. A server joins with it, but cannot read or forge cookies.",
    };

    public static Command Create()
    {
        var command = new Command("secret", "Prints a new random secret, or the peer secret for dedicated servers.") { Peer, Answer.Json };
        Flags.AddTo(command);
        command.SetAction(parsed =>
        {
            var secret = parsed.GetValue(Peer) ? Derive(parsed) : MakeNew(parsed);
            Answer.Print(parsed, new { Secret = secret }, secret);
        });
        return command;
    }

    private static string MakeNew(ParseResult parsed) =>
        Usage.FindGiven(parsed, [SettingFlags.Config, .. Flags.Options]) is { } flag
            ? throw new CommandException($"{flag} has no effect on a new secret. Add --peer for the peer secret, or remove the flag.")
            : DistCacheSecrets.Create();

    private static string Derive(ParseResult parsed)
    {
        var settings = ServerSettings.Read(parsed.GetValue(SettingFlags.Config), Flags.Read(parsed));
        var secret =
            string.IsNullOrWhiteSpace(settings[Keys.Secret]) && settings[Keys.SecretFile] is [_, ..] path
                ? ReadFile(path)
                : settings[Keys.Secret]
                    ?? throw new CommandException(
                        "--peer needs the application's secret. Give it with DistCache__Secret or --app-secret-file."
                    );
        try
        {
            return DistCacheSecrets.DerivePeerSecret(secret);
        }
        catch (ArgumentException exception)
        {
            throw new CommandException(exception.Message.Replace(" (Parameter 'secret')", "", StringComparison.Ordinal));
        }
    }

    /// <summary>The message for an unreadable file would repeat the path, which may be a secret in the wrong option.</summary>
    private static string ReadFile(string path) =>
        File.Exists(path)
            ? TextFile.ReadSecret(Keys.SecretFile, path)
            : throw new CommandException($"{Keys.SecretFile} names no file on this machine. Correct the path, or use --app-secret-file.");
}
