using System.Text.Json.Nodes;
using Microsoft.AspNetCore.SignalR;
using Microsoft.AspNetCore.SignalR.Client;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using static DistCache.Integrations.Tests.ChatClient;

namespace DistCache.Integrations.Tests;

/// <summary>Slow clients, instances that come and go, and wrong registrations.</summary>
[Category("Slow")]
internal sealed class BackplaneFaultTests
{
    private const int QueueBytes = 1 << 20;

    /// <summary>Together far more than the queue and the sockets' buffers hold.</summary>
    private const int Messages = 400;

    private const int MessageBytes = 100_000;

    [Test]
    public async Task Client_ThatStopsReading_DelaysNoOtherAndIsClosedWithoutAGap([Values(0, 1)] int sender)
    {
        await using var cluster = await ChatServer.StartClusterAsync(2, static options => options.MaximumQueuedBytes = QueueBytes);
        using var stalled = await RawClient.ConnectAsync(cluster[0].Application);
        await using var reading = await ConnectAsync(cluster[0].Application);

        for (var i = 0; i < Messages; i++)
        {
            await cluster[sender].Application.Hub().Clients.All.SendAsync("Text", Text(i)).WaitAsync(Wait.DefaultTimeout);
            Assert.That(await reading.Texts.NextAsync(), Is.EqualTo(Text(i)));
        }

        var (count, message) = (0, await stalled.ReadAsync());
        for (; message.Contains($"[\"{count} ", StringComparison.Ordinal); message = await stalled.ReadAsync())
        {
            count++;
        }

        Assert.That(count, Is.InRange(1, Messages - 1));
        Assert.That(message, Does.Contain("\"type\":7").And.Contain("\"allowReconnect\":true"));
        Assert.That(
            cluster[0].Application.Logged().Where(static line => line.Category == "DistCache.SignalR").Select(static line => line.Message),
            Has.One.Items.And.All.Contain(stalled.Id)
        );
    }

    /// <summary>The change of the group tells the sender which member has the connection.</summary>
    [Test]
    public async Task Message_ToAKnownConnectionAfterTheStop_Throws()
    {
        await using var cluster = await ChatServer.StartClusterAsync(2);
        await using var client = await ConnectAsync(cluster[0].Application);
        var hub = cluster[1].Application.Hub();
        await hub.Groups.AddToGroupAsync(client.Id, "group");

        await cluster[1].Application.StopAsync();

        await Assert.ThatAsync(() => hub.Clients.Client(client.Id).SendAsync("Text", End), Throws.TypeOf<DistCacheUnavailableException>());
    }

    [Test]
    public async Task HubContext_OfACopiedContainer_ReachesTheConnectionsOfItsHost()
    {
        IServiceCollection registrations = null!;
        await using var app = ChatServer.Create(signalR => (registrations = signalR.AddDistCache().Services).AddDistCache());
        await app.StartAsync();
        await using var client = await ConnectAsync(app);
        IServiceCollection copied = new ServiceCollection();
        registrations.ToList().ForEach(copied.Add);

        await using (var copy = copied.BuildServiceProvider())
        {
            var hub = copy.GetRequiredService<IHubContext<ChatHub>>();
            await hub.Groups.AddToGroupAsync(client.Id, "group");
            await hub.Clients.Group("group").SendAsync("Text", "copy");
        }

        await app.Hub().Clients.Group("group").SendAsync("Text", End);
        Assert.That(await client.ReadToEndAsync(), Is.EqualTo(["copy"]));
    }

    /// <summary>From 32 receivers on, an instance writes a broadcast to a few connections at a time.</summary>
    [Test]
    public async Task Broadcasts_ToALargeAudience_ArriveWholeAndInOrderWithOtherMessages([Values(0, 1)] int sender)
    {
        await using var cluster = await ChatServer.StartClusterAsync(2);
        var audience = await Task.WhenAll(Enumerable.Range(0, 40).Select(_ => ConnectAsync(cluster[0].Application)));
        var (clients, chosen) = (cluster[sender].Application.Hub().Clients, audience[^1]);
        string[] burst = [.. Enumerable.Range(0, 100).Select(static i => i == 50 ? Text(i) : $"{i}")];
        try
        {
            await Task.WhenAll([
                .. burst.Select(text => clients.All.SendAsync("Text", text)),
                clients.Client(chosen.Id).SendAsync("Text", "chosen"),
                clients.AllExcept(chosen.Id).SendAsync("Text", "others"),
                clients.All.SendAsync("Text", End),
            ]);
            foreach (var client in audience)
            {
                Assert.That(await client.ReadToEndAsync(), Is.EqualTo(burst.Append(client == chosen ? "chosen" : "others")));
            }

            await clients.All.SendAsync("Text", "alone");
            Assert.That(
                await Task.WhenAll(audience.Select(static async client => await client.Texts.NextAsync())),
                Is.All.EqualTo("alone")
            );
        }
        finally
        {
            await Task.WhenAll(audience.Select(static client => client.DisposeAsync().AsTask()));
        }
    }

    [Test]
    public async Task Loop_ThatSendsToOneSlowClient_IsSlowedDownAndLosesNothing([Values(0, 1)] int sender)
    {
        await using var cluster = await ChatServer.StartClusterAsync(2, static options => options.MaximumQueuedBytes = QueueBytes);
        using var slow = await RawClient.ConnectAsync(cluster[0].Application);
        await using var other = await ConnectAsync(cluster[0].Application);
        var (clients, sent) = (cluster[sender].Application.Hub().Clients, 0);
        var sending = Task.Run(async () =>
        {
            for (; sent < Messages; Interlocked.Increment(ref sent))
            {
                await clients.Client(slow.Id).SendAsync("Text", Text(sent));
            }
        });

        // The client reads nothing during as many round trips as the loop would need without a brake.
        for (var i = 0; i < Messages; i++)
        {
            await clients.Client(other.Id).SendAsync("Text", Text(i));
            await other.Texts.NextAsync();
        }

        Assert.That(Volatile.Read(ref sent), Is.LessThan(Messages));
        for (var i = 0; i < Messages; i++)
        {
            Assert.That(await slow.ReadAsync(), Does.Contain($"[\"{i} "));
        }

        await sending.WaitAsync(Wait.DefaultTimeout);
    }

    [Test]
    public async Task Instance_ThatStops_FailsResultsTellsFriendsAndANewOneTakesPart()
    {
        await using var cluster = await ChatServer.StartClusterAsync(2);
        var (hub, stopping) = (cluster[0].Application.Hub(), cluster[1]);
        var log = stopping.Services.GetFakeLogCollector();
        await using var friend = await ConnectAsync(cluster[0].Application);
        await using var leaving = await ConnectAsync(stopping.Application);
        await friend.Connection.InvokeAsync("Join", $"friends of {leaving.Id}");
        await hub.Groups.AddToGroupAsync(leaving.Id, "g");
        var thinking = hub.Clients.Client(leaving.Id).InvokeAsync<int>("Think", default);
        await leaving.Texts.NextAsync();

        await cluster.StopNodeAsync(stopping);

        await Assert.ThatAsync(() => thinking.WaitAsync(Wait.DefaultTimeout), Throws.TypeOf<IOException>());
        Assert.That(await friend.Texts.NextAsync(), Is.EqualTo("left"));
        Assert.That(log.GetSnapshot().Where(static line => line.Level >= LogLevel.Error).Select(static line => line.Message), Is.Empty);
        await hub.Groups.RemoveFromGroupAsync(leaving.Id, "g");
        await hub.Clients.Client(leaving.Id).SendAsync("Text", "nobody");

        await using var late = await ConnectAsync((await cluster.AddNodeAsync()).Application);
        await hub.Clients.All.SendAsync("Text", "welcome");
        Assert.That(await late.Texts.NextAsync(), Is.EqualTo("welcome"));
    }

    [Test]
    public async Task Result_ThatItsCallerCancels_IsForgottenByTheClientsInstance()
    {
        await using var cluster = await ChatServer.StartClusterAsync(2);
        using var client = await RawClient.ConnectAsync(cluster[1].Application);
        using var cancellation = new CancellationTokenSource();
        var asking = cluster[0].Application.Hub().Clients.Client(client.Id).InvokeAsync<int>("Think", cancellation.Token);
        var id = JsonNode.Parse(await client.ReadAsync())!["invocationId"]!.GetValue<string>();
        var manager = cluster[1].Services.GetRequiredService<HubLifetimeManager<ChatHub>>();
        Assert.That(manager.TryGetReturnType(id, out _), Is.True);

        await cancellation.CancelAsync();

        await Assert.ThatAsync(() => asking, Throws.TypeOf<HubException>());
        await Wait.UntilAsync(() => !manager.TryGetReturnType(id, out _));
    }

    [Test]
    public async Task Result_OfAConnectionThatTheHubRefuses_Throws()
    {
        await using var app = ChatServer.Create(static signalR => signalR.AddDistCache().Services.AddDistCache());
        await app.StartAsync();
        using var client = await RawClient.OpenAsync(app, "?refused");

        var asking = await app.Services.GetRequiredService<Mailbox<Task>>().NextAsync();

        await Assert.ThatAsync(() => asking.WaitAsync(Wait.DefaultTimeout), Throws.TypeOf<IOException>());
    }

    [Test]
    public async Task Instance_WithoutPeers_ServesItsOwnClients()
    {
        await using var app = ChatServer.Create(static signalR => signalR.AddDistCache().Services.AddDistCache());
        await app.StartAsync();
        await using var client = await ConnectAsync(app);

        await app.Hub().Groups.AddToGroupAsync("unknown", "g");
        await app.Hub().Clients.All.SendAsync("Text", "alone");
        await app.Hub().Clients.All.SendAsync("Text", End);

        Assert.That(await client.ReadToEndAsync(), Is.EqualTo(new[] { "alone" }));
    }

    [Test]
    public void Registration_WithoutANodeOrWithATinyQueue_SaysWhatToDo()
    {
        Assert.That(
            static () => ChatServer.Create(static signalR => signalR.AddDistCache()),
            Throws.TypeOf<OptionsValidationException>().With.Message.Contains("call builder.AddDistCache()")
        );
        Assert.That(
            static () =>
                ChatServer.Create(static signalR =>
                    signalR.AddDistCache(static options => options.MaximumQueuedBytes = 64).Services.AddDistCache()
                ),
            Throws.TypeOf<OptionsValidationException>().With.Message.Contains("is 64. Set at least 65536")
        );
    }

    private static string Text(int number) => $"{number}".PadRight(MessageBytes);
}
