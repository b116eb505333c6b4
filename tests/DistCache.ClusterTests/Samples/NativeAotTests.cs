namespace DistCache.ClusterTests;

/// <summary>The application of "Getting started" works as a native program, with Strict and therefore with TLS from the secret.</summary>
[Category("Processes")]
[Category("Extended")]
internal sealed class NativeAotTests
{
    [Test]
    public async Task StarterSample_PublishedWithNativeAot_SharesSessionsAndEntries()
    {
        Programs.Require("gcc");
        using var sample = new StarterSample();
        var warnings = await sample.PublishNativeAsync();
        await using var first = await SampleInstance.StartAsync(sample, first: null);
        await using var second = await SampleInstance.StartAsync(sample, first);
        using var browser = new HttpClient();

        await SampleInstance.ReadAsync(browser.PostAsync($"{first.Url}/login/visitor", content: null));
        await SampleInstance.ReadAsync(browser.PutAsync($"{second.Url}/news/snow", content: null));

        Assert.That(await SampleInstance.ReadAsync(browser.GetAsync(second.Url)), Is.EqualTo("Hello, visitor!"));
        Assert.That(await SampleInstance.ReadAsync(browser.GetAsync($"{first.Url}/news")), Is.EqualTo("snow"));

        // Microsoft marks AddSession as unsafe for trimming. Any other warning would come from DistCache or its dependencies.
        Assert.That(warnings.Where(warning => !warning.Contains("AddSession")), Is.Empty);
    }
}
