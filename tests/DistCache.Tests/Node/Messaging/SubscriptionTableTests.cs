using DistCache.Messaging;
using Microsoft.Extensions.Logging.Abstractions;

namespace DistCache.Tests.Messaging;

[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SubscriptionTableTests
{
    private readonly SubscriptionTable<string> _table = new();

    [Test]
    public void FindPrefixesOf_AKey_FindsEachPrefixAndNothingElse()
    {
        var (all, user, key, other) = (Add(""), Add("user:"), Add("user:1"), Add("order:"));
        var longer = Add("user:12");

        Assert.That(_table.FindPrefixesOf("user:1"), Is.EquivalentTo(new[] { all, user, key }));
        Assert.That(_table.FindOverlapping("o"), Is.EquivalentTo(new[] { all, other }));
        Assert.That(_table.FindOverlapping("user:1"), Is.EquivalentTo(new[] { all, user, key, longer }));
        Assert.That(_table.FindOverlapping("z"), Is.EqualTo(new[] { all }));
        Assert.That(_table.Find("user:"), Is.EqualTo(new[] { user }));
    }

    [Test]
    public void Remove_OfTheLast_LeavesNothing()
    {
        var (first, second) = (Add("a"), Add("a"));
        _table.Remove("a", first);
        Assert.That(_table.FindPrefixesOf("ab"), Is.EqualTo(new[] { second }));

        _table.Remove("a", second);
        _table.Remove("a", second);
        Assert.That(_table.FindPrefixesOf("ab"), Is.Empty);
        Assert.That(_table.IsEmpty, Is.True);
    }

    /// <summary>If each were compared with each, this would take hours.</summary>
    [Test]
    public void FindPrefixesOf_AmongVeryMany_IsALookUp()
    {
        const int Count = 50_000;
        for (var i = 0; i < Count; i++)
        {
            Add($"key:{i}");
        }

        Assert.That(Enumerable.Range(0, Count).Sum(i => _table.FindPrefixesOf($"key:{i}").Count), Is.GreaterThan(Count));
    }

    private Subscription<string> Add(string name)
    {
        var subscription = new Subscription<string>(
            static _ => { },
            static () => { },
            new CallbackQueue(TimeProvider.System),
            NullLogger.Instance
        );
        _table.Add(name, subscription);
        return subscription;
    }
}
