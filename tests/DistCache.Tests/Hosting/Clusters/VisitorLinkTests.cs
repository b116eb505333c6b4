using DistCache.Hosting;
using DistCache.Protocol;

namespace DistCache.Tests.Hosting;

/// <summary>The tool builds the slot map that the members use, also while members wait to be settled.</summary>
internal sealed class VisitorLinkTests
{
    [TestCase(0, 0, "a b")]
    [TestCase(0, 500, "a")]
    [TestCase(500, 500, "a b")]
    public async Task SlotMap_HasTheSettledServers_OrAllThatStartedTogether(int firstWaits, int secondWaits, string owners)
    {
        var link = new VisitorLink(["127.0.0.1:1"], new Seed([Server("a", firstWaits), Server("b", secondWaits)]));

        var list = await link.ListAsync(CancellationToken.None);

        Assert.That(list.SlotMap?.Nodes.Select(node => node.Name.ToString()), Is.EqualTo(owners.Split(' ')));
    }

    private static MemberRecord Server(string name, int unsettledMilliseconds) =>
        new(new(NodeName.Parse(name), 1), 0, MemberState.Alive, PeerAddress.Parse($"{name}.invalid:1"), "", 1)
        {
            UnsettledMilliseconds = unsettledMilliseconds,
        };

    private sealed class Seed(MemberRecord[] members) : IPeerTransport
    {
        public event Action<PeerAddress>? Broken
        {
            add { }
            remove { }
        }

        public ValueTask<PeerReply> SendAsync(PeerAddress to, PeerRequest request, TimeSpan timeout, CancellationToken cancellationToken) =>
            new(new ExchangeReply(members));
    }
}
