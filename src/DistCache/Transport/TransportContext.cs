using System.Collections.Concurrent;
using System.Net;
using DistCache.Diagnostics;
using DistCache.Entries;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Transport;

/// <summary>What all connections of a node share, those it dials and those it serves.</summary>
internal sealed class TransportContext(
    TransportSettings settings,
    Func<NodeIdentity> identity,
    HybridClock clock,
    IPeerHandler handler,
    TimeProvider time,
    ILogger logger
)
{
    private bool _hasPartner;

    public TransportSettings Settings { get; } = settings;

    public HybridClock Clock { get; } = clock;

    public IPeerHandler Handler { get; } = handler;

    public TimeProvider Time { get; } = time;

    public ILogger Logger { get; } = logger;

    /// <summary>Those under way, by their nonces: so the node knows itself when one arrives at its own port.</summary>
    public ConcurrentDictionary<Guid, PeerConnector> Dials { get; } = new();

    /// <summary>See <see cref="IPeerTransport.Connected"/>.</summary>
    public Action<IPAddress, bool>? Connected { get; set; }

    /// <summary>Where calls continue when they have ended.</summary>
    public CompletionQueue Completions { get; } = new();

    /// <summary>Carries all connections that this node dials.</summary>
    public HttpMessageHandler Http { get; } = PeerConnector.CreateHandler(settings.KeepAlive);

    /// <summary>Between the chunks of large messages.</summary>
    public BulkThrottle Throttle { get; } = new(time, settings.IsServing);

    /// <summary>The end of all connections.</summary>
    public CancellationTokenSource Closing { get; } = new();

    /// <summary>As a timestamp; a message that carries a large value has more time.</summary>
    public long DeadlineAfter(TimeSpan timeout, TimeSpan extra)
    {
        var now = Time.GetTimestamp();
        var ticks = (timeout.TotalSeconds + extra.TotalSeconds) * Time.TimestampFrequency;
        return timeout == Timeout.InfiniteTimeSpan || ticks >= long.MaxValue - now ? long.MaxValue : now + (long)ticks;
    }

    public Hello CreateHello(PeerChannel channel, ReadOnlyMemory<byte> nonce) =>
        new(TransportLimits.ProtocolVersion, Settings.Cluster, identity(), nonce, Clock.Current, channel, Settings.Secret is not null)
        {
            Features = Settings.Features,
            Application = Settings.Application,
            SeedHashes = Settings.SeedHashes(),
        };

    /// <summary>What both sides ask of the other's Hello, in the order in which it is told.</summary>
    public void Check(Hello hello)
    {
        if (hello.Cluster != Settings.Cluster)
        {
            throw ProtocolViolationException.Mismatch(
                "cluster",
                $"The cluster \"{LogSanitizer.Clean(hello.Cluster)}\", where this node belongs to \"{Settings.Cluster}\" (Cluster.Name)."
            );
        }

        if (hello.HasSecret != Settings.Secret is not null)
        {
            throw ProtocolViolationException.WrongSecret(
                hello.HasSecret
                    ? "A shared secret, where this node has none (Cluster.SharedSecret)."
                    : "No shared secret, where this node has one (Cluster.SharedSecret)."
            );
        }
    }

    /// <summary>
    /// Takes over the clock of a peer that has proved itself. Before that, refuses a node of another application that only has the same name for its cluster,
    /// because neither has chosen one.
    /// </summary>
    public async Task WelcomeAsync(Hello hello)
    {
        if (ApplicationCheck.Compare(Settings, hello) != Relation.Member)
        {
            await CheckApplicationAsync(hello).ConfigureAwait(false);
        }

        MergeClock(hello.Clock);
    }

    public void MergeClock(ulong clock)
    {
        if (!Clock.TryMerge(clock))
        {
            throw ProtocolViolationException.Mismatch(
                "clock",
                $"A clock more than {HybridClock.MaximumLead.TotalHours} hours ahead of this node's."
            );
        }
    }

    private async Task CheckApplicationAsync(Hello hello)
    {
        // Names of seeds lead to other addresses than a moment ago, when one of them was given to another application.
        await Settings.ResolveSeeds().ConfigureAwait(false);
        if (ApplicationCheck.Compare(Settings, hello) == Relation.Unrelated)
        {
            throw ProtocolViolationException.Mismatch(
                "application",
                $"The application \"{LogSanitizer.Clean(hello.Application)}\", where this node belongs to \"{Settings.Application}\". Their seeds have nothing in common. If they are meant to share a cluster, set the same Cluster.Name in both."
            );
        }

        if (!Interlocked.Exchange(ref _hasPartner, true))
        {
            Log.ApplicationsShareCluster(Logger, Settings.Application, LogSanitizer.Clean(hello.Application));
        }
    }
}
