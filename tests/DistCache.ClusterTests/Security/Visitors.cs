using System.Net;

namespace DistCache.ClusterTests;

/// <summary>Browsers that are signed in at a farm and have a session there. Each keeps its own cookies.</summary>
internal sealed class Visitors(Cluster cluster) : IDisposable
{
    private readonly List<(string Name, HttpClient Browser)> _visitors = [];

    /// <summary>A new visitor gets both cookies from this node.</summary>
    public async Task AddAsync(int node)
    {
        var name = $"visitor-{_visitors.Count}";
        var browser = new HttpClient(new SocketsHttpHandler { CookieContainer = new CookieContainer() }) { Timeout = Wait.DefaultTimeout };
        _visitors.Add((name, browser));
        foreach (var path in new[] { "sign-in", "cart" })
        {
            using var response = await browser.PostAsync($"{cluster.UrlOf(node)}/{path}/{name}", content: null);
            response.EnsureSuccessStatusCode();
        }
    }

    /// <summary>Every running node knows every visitor, and the visitor's session.</summary>
    public async Task AssertKnownAsync(string when)
    {
        foreach (var node in cluster.Running)
        {
            var seen = await Task.WhenAll(_visitors.Select(visitor => visitor.Browser.GetStringAsync($"{cluster.UrlOf(node)}/cart")));
            Assert.That(
                seen,
                Is.EqualTo(_visitors.Select(static visitor => $"{visitor.Name}: {visitor.Name}")),
                $"at {Cluster.NameOf(node)}, {when}"
            );
        }
    }

    public void Dispose() => _visitors.ForEach(static visitor => visitor.Browser.Dispose());
}
