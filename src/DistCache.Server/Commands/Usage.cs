using System.CommandLine;

namespace DistCache.Server.Commands;

/// <summary>Finds and explains mistakes in a command line.</summary>
internal static class Usage
{
    /// <summary>The parser would take an unknown flag as the value of the flag before it.</summary>
    public static Option<T> Flag<T>(string name, string valueName, string description)
    {
        var option = new Option<T>(name) { HelpName = valueName, Description = description };
        option.Validators.Add(result =>
        {
            if (result.Tokens.Any(static token => token.Value.StartsWith("--", StringComparison.Ordinal)))
            {
                result.AddError($"{name} has no value. Write {name} <{valueName}>.");
            }
        });
        return option;
    }

    /// <summary>The parser would take an unknown flag as the value of the argument.</summary>
    public static Argument<string?> Argument(string name, ArgumentArity arity, string description)
    {
        var argument = new Argument<string?>(name) { Description = description, Arity = arity };
        argument.Validators.Add(static result =>
        {
            if (result.Tokens is [{ Value: ['-', ..] flag }])
            {
                result.AddError(DescribeUnknown(flag));
            }
        });
        return argument;
    }

    /// <summary>The name of the first of these flags that the command line has; null if it has none.</summary>
    public static string? FindGiven(ParseResult parsed, params IEnumerable<Option> flags) =>
        flags.FirstOrDefault(flag => parsed.GetResult(flag) is { Implicit: false })?.Name;

    /// <summary>Names only the first unknown word, because the next word may be a secret, as in <c>--password …</c>.</summary>
    public static string[] Explain(ParseResult parsed)
    {
        var command = parsed.CommandResult.Command;
        var problem = parsed.Errors.FirstOrDefault(error => error.SymbolResult != parsed.CommandResult)?.Message
            ?? (parsed.UnmatchedTokens is [var word, ..] ? DescribeUnknown(word) : parsed.Errors[0].Message);
        return command.Subcommands.Count > 0
            ? [problem, $"The commands are {NamesOf(command.Subcommands)}. See \"distcache --help\"."]
            : [problem, $"The flags are {NamesOf(command.Options)}. See \"distcache {command.Name} --help\"."];
    }

    private static string DescribeUnknown(string word) =>
        word.StartsWith('-') ? $"\"{word.Split('=', ':')[0]}\" is an unknown flag." : $"\"{word.Split('=')[0]}\" is not expected here.";

    private static string NamesOf(IEnumerable<Symbol> symbols) => string.Join(", ", symbols.Select(static symbol => symbol.Name));
}
