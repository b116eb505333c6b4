using System.Collections.Concurrent;
using DistCache.Diagnostics;
using DistCache.Membership;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Hosting;

/// <summary>
/// Warns once if a test's node meets a member of another process, such as the instance that the developer is running. A member's record
/// does not name its process. So every node with a port notes its address here, also a node that is not a test's.
/// </summary>
internal sealed class OtherProcessWatch(DistCacheOptions options, ILogger logger)
{
    /// <summary>A running node may take a higher incarnation at any time.</summary>
    private const long Running = long.MaxValue;

    /// <summary>
    /// The last incarnation that this process had at each address. A stopped node stays here, because others may still list it as alive.
    /// A process that gets the port later has a higher incarnation. The number of ports limits the size.
    /// </summary>
    private static readonly ConcurrentDictionary<PeerAddress, long> OwnIncarnations = new();

    private IMembership? _membership;
    private bool _hasWarned;

    /// <summary>Call it before the node joins, so that no node of this process meets it earlier.</summary>
    public void Start(IMembership membership)
    {
        _membership = membership;
        Follow(membership.View);
        membership.ViewChanged += Follow;
    }

    /// <summary>Call it before the port closes, because another node of this process may take the port next.</summary>
    public void Stop()
    {
        if (Interlocked.Exchange(ref _membership, null) is { View.Self: var self } membership)
        {
            membership.ViewChanged -= Follow;
            OwnIncarnations[self.Address] = self.Record.Identity.Incarnation;
        }
    }

    private static bool IsOfOtherProcess(Member member) =>
        member.IsLive && !(OwnIncarnations.TryGetValue(member.Address, out var last) && member.Record.Identity.Incarnation <= last);

    private void Follow(MembershipView view)
    {
        // A detected address can change until the node has met a member.
        OwnIncarnations[view.Self.Address] = Running;
        if (options.ListensInTest && !_hasWarned && view.Members.FirstOrDefault(IsOfOtherProcess) is { } other)
        {
            _hasWarned = true;
            Log.TestMetOtherProcess(logger, other.Address.ToString(), options.Cluster.Name);
        }
    }
}
