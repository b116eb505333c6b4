using DistCache.Redis.Protocol;

namespace DistCache.Redis.Commands;

/// <summary>Builds a command such as <c>CLIENT</c>, whose first argument selects what it does. An arity includes both names.</summary>
internal static class Subcommands
{
    public static Command Of(string name, params Command[] subcommands)
    {
        var title = name.ToUpperInvariant();
        var help = Reply.Array([
            Reply.Text($"{title} <subcommand> [<arg> ...]. Subcommands are:"),
            .. subcommands.Select(static subcommand => Reply.Text(subcommand.Name.ToUpperInvariant())),
        ]);
        Command[] all = [.. subcommands, new("help", 2, _ => new(help))];
        return new(name, -2, static call => call.Command.FindSubcommand(call.From(0))!.Run(call)) { Subcommands = all };
    }
}
