using System.Net;
using DistCache.Entries;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Locks;

/// <summary>
/// Finds an electorate for a server that has none, or founds a lineage. A server cannot tell a cluster that does not exist from one that it
/// does not reach. So no rule here is a proof; each rule only makes a second lineage less likely.
/// </summary>
internal sealed class Founding(NodeContext context, LocalVoter localVoter, VoterCalls calls, ElectorateChange change, Random random)
{
    /// <summary>How long a new server waits for servers that it has not met, which may have an electorate.</summary>
    public static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);

    private readonly GoneMembers _gone = context.Gone;
    private volatile string? _obstacle;
    private volatile bool _waitsForListedSeeds;

    /// <summary>Why the last attempt has founded nothing, in whole sentences; null if it only waits for another founder.</summary>
    public string? Obstacle => _obstacle;

    /// <summary>The source lists instances that do not answer. That ends when the platform drops them, if they are dead.</summary>
    public bool WaitsForListedSeeds => _waitsForListedSeeds;

    public void Abandon()
    {
        _obstacle = null;
        localVoter.Abandon();
    }

    /// <param name="membership">Has the seeds.</param>
    /// <param name="age">The time since this server has joined, or has given up looking for others.</param>
    public async Task RunAsync(IMembership membership, TimeSpan age)
    {
        var startedAt = context.Time.GetTimestamp();
        var members = context.Routing.Current.Others.Select(static member => member.Address);
        var asked = members.Concat(RemoteSeeds(membership)).Concat(FindRivals().Select(static rival => rival.Address));
        var survey = await calls.SurveyAsync(new VoterStateRequest(Inquiry.Found, []), asked).ConfigureAwait(false);
        if (survey.Latest.ToList() is [_, ..] lineages)
        {
            var source = lineages.Find(state => survey.Works(state.Electorate!))
                ?? lineages.Find(state => !localVoter.HasAbandoned(state.Electorate!.Lineage));
            await (source is null ? Task.CompletedTask : change.FetchAsync(source.Self.Address)).ConfigureAwait(false);
            return;
        }

        var holdOff = survey.States.Select(static state => state.HoldOffMilliseconds).DefaultIfEmpty().Max();
        var silentMajority = holdOff > 0 ? null : FindSilentMajority(survey);
        _waitsForListedSeeds |= silentMajority is not null;
        _obstacle = FindLackOfServers(survey)
            ?? FindLackOfAnswers(survey)
            ?? (holdOff > 0 ? null : FindUnmetServers(membership, survey, age) ?? silentMajority);
        if (_obstacle is not null && age < FirstElectorate.ExtendedLimit)
        {
            _gone.Hurry();
        }

        if (_obstacle is null && MustTakePromiseBack(survey))
        {
            localVoter.Promise(fences: false);
            return;
        }

        Voter[] voters =
        [
            .. survey.States.Where(static state => !state.IsLeaving).Select(static state => state.Self).OrderBy(static voter => voter.Name),
        ];
        var self = localVoter.Read().Self;
        var isAlone = context.Routing.Members.Members.Length == 1 && survey.States.Count() == 1;
        var isFounder = isAlone || (voters.FirstOrDefault() == self && voters.All(survey.IsMember));

        // The other servers hold back their own founding only for a while after this server's request.
        if (_obstacle is null && isFounder && context.Time.GetElapsedTime(startedAt) < 2 * calls.Limit)
        {
            holdOff = survey.HasClientWithElectorate ? (int)LockQuorum.LongestConfirmation.TotalMilliseconds : holdOff;

            // The oldest server breaks ties, because a new one is more likely to crash.
            var first = new Electorate(
                NewLineage(),
                Number: 1,
                isAlone ? [self] : [.. voters.OrderBy(static voter => voter.Identity.Incarnation)]
            );
            localVoter.Found(new InstallRequest(self.Id, first, holdOff, Records: default), recently: 3 * calls.Limit);
            await change.InstallAsync(voters).ConfigureAwait(false);
        }
    }

    private string? FindLackOfServers(Survey survey)
    {
        if (calls.LiveServers.Count() < context.Replication.MinimumMembers)
        {
            return $"Fewer servers are running than the {context.Replication.MinimumMembers} of Replication.MinimumMembers.";
        }

        return calls.LiveServers.FirstOrDefault(server => !survey.HasAnswered(server.Address)) is { } silent
            ? $"The server {silent.Name} has not answered yet."
            : null;
    }

    /// <summary>With a dynamic source, a server must have heard from the source. After a fence, it must have heard from every rival.</summary>
    private string? FindLackOfAnswers(Survey survey)
    {
        if (_gone.Source is not { } source)
        {
            return null;
        }

        if (!_gone.Listing.HasAnswered)
        {
            return $"The seeds from {source} have never listed an instance, so this server cannot know whether others run. Correct "
                + "Cluster.Seeds, or repair that source. A server that always runs alone needs no seeds.";
        }

        var own = localVoter.Read();
        if (!own.IsFenced && !survey.States.Any(static state => state is { IsFenced: true, IsLeaving: false }))
        {
            return null;
        }

        return survey.FindUnaccounted(FindRivals()).ToArray() is [var rival, ..]
                ? $"The seeds from {source} stopped listing this server or its neighbours, so {rival.Address}, which does not answer, may "
                    + "have chosen new voters. This ends when it answers, or when the seeds have dropped it. If its process has ended, "
                    + $"\"distcache forget {NameAt(rival.Address)}\" ends it at once."
            : own.IsFenced && localVoter.LeaseLeft <= TimeSpan.Zero ? $"The seeds from {source} have stopped listing this server."
            : null;
    }

    /// <summary>The platform says that these instances run. If they are not fewer than this side, they are likely to have the voters.</summary>
    private string? FindSilentMajority(Survey survey)
    {
        PeerAddress[] silent =
        [
            .. FindRivals()
                .Where(rival => rival.IsListed && !survey.IsRefusing(rival.Address) && !survey.HasAnswerFromHostOf(rival.Address))
                .Select(static rival => rival.Address)
                .DistinctBy(static address => address.Host),
        ];
        return silent.Length > 0 && silent.Length >= survey.States.Count(static state => state is not { IsFenced: true, IsLeaving: true })
            ? $"The seeds from {_gone.Source} list instances that do not answer and may hold locks, such as {silent[0]}. This ends when "
                + "more than half of the instances answer. Repair the network, or remove dead instances from that source."
            : null;
    }

    /// <summary>An unlisted server that founds beside silent seeds could never renew its lease.</summary>
    private bool MustTakePromiseBack(Survey survey) =>
        localVoter.State.Self.Fences && !_gone.Listing.ListsAllServers && survey.FindUnaccounted(FindRivals()).Any();

    private IReadOnlyList<Rival> FindRivals() => _gone.Source is null ? [] : _gone.Listing.FindRivals();

    private string NameAt(PeerAddress address) =>
        context.Routing.Members.Servers.LastOrDefault(server => server.Address == address)?.Name.ToString() ?? address.ToString();

    private string? FindUnmetServers(IMembership membership, Survey survey, TimeSpan age)
    {
        if (membership.RejectingSeeds.Where(seed => !survey.HasAnswered(seed)).ToArray() is [var refusing, ..])
        {
            return $"The seed {refusing} refuses this node, and may have voters of its own. Give both the same cluster name and secret, "
                + "or remove that seed.";
        }

        if (age >= Patience)
        {
            return null;
        }

        var isAnySilent =
            membership.Seeds is not { IsComplete: true }
            || !RemoteSeeds(membership).All(survey.HasAnswered)
            || context.Routing.Members.Servers.Any(static server => server.State == MemberState.Dead);
        if (isAnySilent)
        {
            return "A seed or a member is silent, and may hold locks. "
                + $"This ends when all answer, or {Patience.TotalSeconds} s after the start.";
        }

        // The only seed of a running cluster is alone after its restart, until the others next dial their seeds.
        return RemoteSeeds(membership).Any() && !calls.LiveServers.Skip(1).Any()
            ? "This server is its only seed, so servers that hold locks may not have found it yet. This ends when another server joins, "
                + $"or {Patience.TotalSeconds} s after the start. A server that always runs alone needs no Cluster.Seeds."
            : null;
    }

    /// <summary>The time in the high bits, so that an established lineage outranks that of a newcomer.</summary>
    private ulong NewLineage() => ((context.Clock.Current >> HybridClock.CounterBits) << 20) | (uint)random.Next(1, 1 << 20);

    /// <summary>No partition can hide a seed on this machine.</summary>
    private static IEnumerable<PeerAddress> RemoteSeeds(IMembership membership) =>
        (membership.Seeds?.Addresses ?? []).Where(static seed => !(IPAddress.TryParse(seed.Host, out var ip) && IPAddress.IsLoopback(ip)));
}
