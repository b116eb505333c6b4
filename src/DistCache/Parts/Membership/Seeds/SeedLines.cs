using DistCache.Protocol;

namespace DistCache.Membership;

/// <summary>A list of seeds as text: an address on each line; # starts a comment.</summary>
internal static class SeedLines
{
    /// <summary>Longer text is not a list of seeds.</summary>
    public const int MaximumBytes = 1 << 20;

    /// <summary>Parses the lines. An invalid line is skipped and reported as the problem; the other lines are still used.</summary>
    public static (List<PeerAddressRange> Addresses, string? Problem) Parse(string[] lines, int maximumAddresses = int.MaxValue)
    {
        List<PeerAddressRange> addresses = [];
        string? problem = null;
        var count = 0;
        for (var i = 0; i < lines.Length; i++)
        {
            var text = lines[i].Split('#', 2)[0].Trim();
            if (text.Length == 0)
            {
                continue;
            }

            if (PeerAddressRange.TryParse(text, out var address) && address.FirstPort != 0)
            {
                count += address.Count;
                if (count > maximumAddresses)
                {
                    problem =
                        $"The list has more than {maximumAddresses} addresses. "
                        + $"Those from line {i + 1} on are not used; a few seeds are enough.";
                    break;
                }

                addresses.Add(address);
            }
            else
            {
                problem ??=
                    $"Line {i + 1} is \"{LogText(text)}\"; expected an address as host:port or host:first-last. The other lines are used.";
            }
        }

        return (addresses, problem);
    }

    /// <summary>Shortens a line for the log and replaces control characters, because an external list may contain anything.</summary>
    private static string LogText(string line)
    {
        const int Shown = 100;
        return string.Concat(line.Take(Shown).Select(static letter => char.IsControl(letter) ? '?' : letter));
    }
}
