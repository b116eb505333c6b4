using Microsoft.Playwright;

namespace DistCache.ClusterTests;

/// <summary>A real browser: the Chromium on the PATH, or the one that the environment variable CHROMIUM names.</summary>
internal sealed class Chromium : IAsyncDisposable
{
    /// <summary>For whatever a page shows in the end.</summary>
    public const float PatienceMilliseconds = 120_000;

    /// <summary>Where to put pictures of the pages, for those who work on their looks.</summary>
    private static readonly string? Pictures = Environment.GetEnvironmentVariable("DISTCACHE_PICTURES");

    private static readonly string[] Names = ["chromium", "chromium-browser", "google-chrome"];

    /// <summary>So that it asks nothing of the network.</summary>
    private static readonly string[] Switches =
    [
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
    ];

    private readonly IPlaywright _playwright;

    private Chromium(IPlaywright playwright, IBrowser browser) => (_playwright, Browser) = (playwright, browser);

    public IBrowser Browser { get; }

    /// <summary>Ends the test as ignored where there is none.</summary>
    public static async Task<Chromium> StartAsync()
    {
        var program = Environment.GetEnvironmentVariable("CHROMIUM") is { Length: > 0 } named
            ? named
            : Names.Select(static name => Programs.Find(name)).FirstOrDefault(static path => path is not null)
                ?? throw Programs.Missing("chromium", "It is not on the PATH, and CHROMIUM names none.");
        var playwright = await Playwright.CreateAsync();
        return new Chromium(
            playwright,
            await playwright.Chromium.LaunchAsync(
                new()
                {
                    ExecutablePath = program,
                    Args = Switches,
                    Timeout = PatienceMilliseconds,
                }
            )
        );
    }

    public static async Task TakePictureAsync(IPage page, string name)
    {
        if (Pictures is not null)
        {
            await page.ScreenshotAsync(new() { Path = Path.Combine(Pictures, $"{name}.png"), FullPage = true });
        }
    }

    public async ValueTask DisposeAsync()
    {
        await Browser.DisposeAsync();
        _playwright.Dispose();
    }
}
