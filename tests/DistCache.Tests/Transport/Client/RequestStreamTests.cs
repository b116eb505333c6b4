using System.Net;
using DistCache.Tests.Released;
using DistCache.Transport;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace DistCache.Tests.Transport;

/// <summary>That the framework's client does what <see cref="RequestStream"/> relies on.</summary>
internal sealed class RequestStreamTests
{
    private const int WindowBytes = 65_535;

    /// <summary>Five of them are more than the window holds, each is one frame.</summary>
    private const int MessageBytes = 15_000;

    private const int Messages = 5;

    /// <summary>
    /// 1 The peer reads nothing, until the last batch waits for its window; 2 then it reads, and says nothing; 3 nobody sends anything else. The rest
    /// of the batch comes only if the stream flushes it.
    /// </summary>
    [Test]
    public async Task Batch_ThatWaitedForTheWindow_ArrivesWithoutAnotherMessage()
    {
        var gate = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var expected = 0L;
        var arrived = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var peer = await StartAsync(async http =>
        {
            await http.Response.Body.FlushAsync();
            await gate.Task;
            var buffer = new byte[4 << 10];
            long count = 0;
            for (int read; (read = await http.Request.Body.ReadAsync(buffer)) > 0; )
            {
                count += read;
                if (count == expected)
                {
                    arrived.SetResult();
                }
            }
        });
        BufferedSocketStream? socket = null;
        var inner = new DuplexContent(() => ReadOnlyMemory<byte>.Empty);
        using var client = new HttpMessageInvoker(
            new SocketsHttpHandler
            {
                UseProxy = false,
                ConnectCallback = async (context, stop) =>
                    socket = new BufferedSocketStream(
                        await HappyEyeballs.ConnectAsync([IPAddress.Loopback], context.DnsEndPoint.Port, stop)
                    ),
            }
        );
        using var request = new HttpRequestMessage(HttpMethod.Post, peer.Urls.Single())
        {
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionExact,
            Content = new RequestContent(inner, stream => new RequestStream(stream, () => socket!.Writes)),
        };
        var responding = client.SendAsync(request, CancellationToken.None);
        var requests = (RequestStream)await inner.OpenAsync(default).WaitAsync(TestNode.Patience);
        for (var i = 1; i < Messages; i++)
        {
            await requests.WriteAsync(new byte[MessageBytes]);
            await requests.SendAsync().WaitAsync(TestNode.Patience);
        }

        // The headers go with the first bytes.
        using var response = await responding.WaitAsync(TestNode.Patience);
        Assert.That(Messages * MessageBytes, Is.GreaterThan(WindowBytes), "nothing waits");
        expected = Messages * MessageBytes;
        await requests.WriteAsync(new byte[MessageBytes]);
        var last = requests.SendAsync();
        gate.SetResult();

        await arrived.Task.WaitAsync(TestNode.Patience);
        await last.WaitAsync(TestNode.Patience);
        inner.Complete();
    }

    /// <summary>Each by itself would cost a released node's throughput: it takes no batches.</summary>
    [Test]
    public async Task Messages_ThatGathered_AreSentTogetherAndOnce()
    {
        var below = new MemoryStream();
        var requests = new RequestStream(below, () => below.Length);
        await requests.WriteAsync(new byte[] { 1, 2 });
        await requests.WriteAsync(new byte[] { 3, 4 });
        await requests.FlushAsync();
        Assert.That(below.Length, Is.Zero);

        await requests.SendAsync();
        await requests.WriteAsync(new byte[] { 5 });
        await requests.SendAsync();

        Assert.That(below.ToArray(), Is.EqualTo(new byte[] { 1, 2, 3, 4, 5 }));
    }

    private static async Task<WebApplication> StartAsync(RequestDelegate handle)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder
            .WebHost.UseKestrelCore()
            .ConfigureKestrel(kestrel =>
            {
                (kestrel.Limits.Http2.InitialStreamWindowSize, kestrel.Limits.Http2.InitialConnectionWindowSize) = (
                    WindowBytes,
                    WindowBytes
                );
                kestrel.Limits.MinRequestBodyDataRate = null;
                kestrel.Listen(IPAddress.Loopback, 0, listen => listen.Protocols = HttpProtocols.Http2);
            });
        var web = builder.Build();
        web.Run(handle);
        await web.StartAsync();
        return web;
    }
}
