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
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);

    /// <summary>The lineages that this server has abandoned. It returns to such a lineage only while that lineage works.</summary>
    private readonly HashSet<ulong> _abandoned = [];

    private volatile string? _obstacle;

    /// <summary>Why the last attempt has founded nothing, in whole sentences; null if it only waits for another founder.</summary>
    public string? Obstacle => _obstacle;

    public void Abandon(Electorate electorate)
    {
        _abandoned.Add(electorate.Lineage);
        _obstacle = null;
        localVoter.Abandon();
    }

    /// <param name="membership">Has the seeds.</param>
    /// <param name="age">The time since this server has joined, or has given up looking for others.</param>
    public async Task RunAsync(IMembership membership, TimeSpan age)
    {
        var startedAt = context.Time.GetTimestamp();
        var members = context.Routing.Current.Others.Select(static member => member.Address);
        var survey = await calls
            .SurveyAsync(new VoterStateRequest(Inquiry.Found, []), members.Concat(RemoteSeeds(membership)))
            .ConfigureAwait(false);
        if (survey.Latest.ToList() is [_, ..] lineages)
        {
            var source = lineages.Find(state => survey.Works(state.Electorate!))
                ?? lineages.Find(state => !_abandoned.Contains(state.Electorate!.Lineage));
            await (source is null ? Task.CompletedTask : change.FetchAsync(source.Self.Address)).ConfigureAwait(false);
            return;
        }

        var holdOff = survey.States.Select(static state => state.HoldOffMilliseconds).DefaultIfEmpty().Max();
        _obstacle = FindLackOfServers(survey) ?? (holdOff > 0 ? null : FindUnmetServers(membership, survey, age));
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
            var first = new Electorate(NewLineage(), Number: 1, isAlone ? [self] : voters);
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
