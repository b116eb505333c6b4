namespace DistCache.Server.Output;

/// <summary>Writes a number of bytes as one word, in a form that <c>--memory</c> accepts.</summary>
internal static class Sizes
{
    public static string Format(long bytes) =>
        bytes switch
        {
            >= 1 << 30 => $"{(double)bytes / (1 << 30):0.#}GiB",
            >= 1 << 20 => $"{(double)bytes / (1 << 20):0.#}MiB",
            _ => $"{(double)bytes / (1 << 10):0.#}KiB",
        };
}
