using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;
using System.Security.Authentication;
using DistCache.Diagnostics;
using DistCache.Guarding;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Membership;

/// <summary>
/// A source whose seeds can change, and are therefore read again at each attempt to find the cluster. Logs once when the source starts to
/// fail and once when it works again.
/// </summary>
/// <param name="name">The source as the log shows it.</param>
/// <param name="read">Reads the seeds, and returns the reason if some are missing. Throws if the source cannot be used at all.</param>
/// <param name="logger">The node's logger.</param>
/// <param name="keepsLast">While the source fails, the seeds of its last successful read are used.</param>
/// <param name="hasChanged">See <see cref="ISeedSource.HasChanged"/>.</param>
/// <param name="listsNobody">Whether an exception of <paramref name="read"/> only says that the source has no entry.</param>
/// <param name="isTrusted">See <see cref="ISeedSource.IsTrusted"/>.</param>
internal sealed class PolledSeedSource(
    string name,
    Func<CancellationToken, Task<(ISeedSource Seeds, string? Problem)>> read,
    ILogger logger,
    bool keepsLast = false,
    Func<bool>? hasChanged = null,
    Func<Exception, bool>? listsNobody = null,
    bool isTrusted = true
) : ISeedSource
{
    /// <summary>Limited because a node that is alone dials all addresses of a page at once. A cluster has at most 256 members.</summary>
    private const int MaximumPageAddresses = 1_024;

    private const string EmptyPage = "The page has no address.";

    /// <summary>Limits how long a slow source can delay the addresses of the other sources.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    private static readonly Lazy<HttpClient> SharedClient = new(static () =>
        new() { MaxResponseContentBufferSize = SeedLines.MaximumBytes }
    );

    private volatile ISeedSource _last = StaticSeedSource.None;
    private bool _isFailing;

    /// <summary>The name <c>localhost</c> says no more about the instances than a fixed address does.</summary>
    public string? Name => name.StartsWith("localhost:", StringComparison.OrdinalIgnoreCase) ? null : name;

    public bool IsTrusted => isTrusted && Name is not null;

    public bool HasChanged => hasChanged?.Invoke() ?? false;

    /// <summary>A DNS name that resolves to any number of nodes, such as a headless service of Kubernetes.</summary>
    public static PolledSeedSource OfName(
        PeerAddressRange name,
        Func<string, CancellationToken, Task<IPAddress[]>> resolve,
        ILogger logger,
        bool isTrusted = true
    ) =>
        new(
            name.ToString(),
            async token =>
            {
                var addresses = await resolve(name.Host, token).ConfigureAwait(false);
                return (new StaticSeedSource(addresses.Distinct().Select(address => name with { Host = address.ToString() })), null);
            },
            logger,
            listsNobody: static failure => failure is SocketException { SocketErrorCode: SocketError.HostNotFound or SocketError.NoData },
            isTrusted: isTrusted
        );

    /// <summary>
    /// A file with an address on each line. Each tick checks the file's modification time and length, because file notifications are
    /// unreliable for mounted files.
    /// </summary>
    public static PolledSeedSource OfFile(string path, ILogger logger)
    {
        FileMark? seen = null;
        return new(
            path,
            ReadAsync,
            logger,
            hasChanged: () => Volatile.Read(ref seen) is { } mark && mark != Look(path),
            listsNobody: static failure => failure is FileNotFoundException or DirectoryNotFoundException
        );

        async Task<(ISeedSource, string?)> ReadAsync(CancellationToken token)
        {
            // Take the time and length before reading, so that a modification during the read is detected later.
            seen = Look(path);
            if (seen.Length > SeedLines.MaximumBytes)
            {
                throw new InvalidDataException($"The file has more than {SeedLines.MaximumBytes} bytes.");
            }

            var (addresses, problem) = SeedLines.Parse(await File.ReadAllLinesAsync(path, token).ConfigureAwait(false));
            return (new StaticSeedSource(addresses), problem);
        }
    }

    /// <summary>A web page with an address on each line.</summary>
    public static PolledSeedSource OfPage(Uri address, ILogger logger, HttpClient? client = null) =>
        new(
            CombinedSeedSource.WithoutSecrets(address.OriginalString),
            async token =>
            {
                var text = await (client ?? SharedClient.Value).GetStringAsync(address, token).ConfigureAwait(false);
                var (addresses, problem) = SeedLines.Parse(text.Split('\n'), MaximumPageAddresses);
                return addresses.Count > 0
                    ? (new StaticSeedSource(addresses), problem)
                    : throw new InvalidDataException(problem ?? EmptyPage);
            },
            logger,
            keepsLast: true,
            listsNobody: static failure => failure is HttpRequestException { StatusCode: HttpStatusCode.NotFound } or { Message: EmptyPage }
        );

    /// <summary>The function that the application gave to <c>ClusterOptions.FindSeeds</c>.</summary>
    public static PolledSeedSource OfFunction(Func<CancellationToken, ValueTask<IEnumerable<string>>> find, ILogger logger) =>
        new(
            "Cluster.FindSeeds",
            async token => (CombinedSeedSource.Parse(await find(token).ConfigureAwait(false), logger), null),
            logger,
            keepsLast: true
        );

    public async ValueTask<SeedList> ResolveAsync(CancellationToken cancellationToken)
    {
        var (seeds, problem, failure) = await TryReadAsync(cancellationToken).ConfigureAwait(false);
        var list = await seeds.ResolveAsync(cancellationToken).ConfigureAwait(false);
        var wasFailing = Interlocked.Exchange(ref _isFailing, problem is not null);
        if (problem is not null && !wasFailing)
        {
            Log.SeedSourceFails(logger, name, problem);
        }
        else if (problem is null && wasFailing)
        {
            Log.SeedSourceWorks(logger, name, list.Ranges.Count);
        }

        return list with
        {
            IsComplete = list.IsComplete && problem is null,
            Listed = failure is null ? list.Listed : null,
            HasOutage = list.HasOutage || (failure is not null && listsNobody?.Invoke(failure) != true),
        };
    }

    [SuppressMessage(
        "Design",
        "CA1031:Do not catch general exception types",
        Justification = "It may be the application's code, and the node goes on without it."
    )]
    private async Task<(ISeedSource Seeds, string? Problem, Exception? Failure)> TryReadAsync(CancellationToken cancellationToken)
    {
        // This limits real I/O, such as a DNS lookup, so it uses the real clock.
        using var timeout = new TimeLimit(Timeout, linked: cancellationToken);
        try
        {
            // On Linux a running DNS lookup ignores cancellation, and may fail after the timeout. The continuation observes that exception.
            var reading = read(timeout.Token);
            reading.IgnoreFailure();
            var (seeds, problem) = await reading.WaitAsync(timeout.Token).ConfigureAwait(false);
            _last = seeds;
            return (seeds, problem, Failure: null);
        }
        catch (Exception exception)
        {
            cancellationToken.ThrowIfCancellationRequested();

            // Only the inner exception says why a certificate is not trusted.
            var cause = exception.InnerException as AuthenticationException ?? exception;
            return (
                keepsLast ? _last : StaticSeedSource.None,
                cause is OperationCanceledException ? $"It did not respond within {Timeout.TotalSeconds} s." : cause.Message,
                exception
            );
        }
    }

    /// <summary>
    /// Gets the file's modification time and length. Follows symbolic links, because Kubernetes updates a ConfigMap by replacing a link.
    /// </summary>
    private static FileMark Look(string path)
    {
        try
        {
            var file = File.ResolveLinkTarget(path, returnFinalTarget: true) as FileInfo ?? new FileInfo(path);
            return new FileMark(file.LastWriteTimeUtc, file.Exists ? file.Length : 0);
        }
        catch (Exception exception) when (exception is IOException or UnauthorizedAccessException)
        {
            return new FileMark(default, 0);
        }
    }

    private sealed record FileMark(DateTime WrittenAt, long Length);
}
