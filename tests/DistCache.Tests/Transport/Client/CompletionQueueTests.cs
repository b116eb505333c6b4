using DistCache.Protocol;
using DistCache.Transport;

namespace DistCache.Tests.Transport;

[CancelAfter(Patience.Milliseconds)]
internal sealed class CompletionQueueTests
{
    private readonly CompletionQueue _completions = new();

    /// <summary>The first caller blocks until all others have gone on: somebody else must let them.</summary>
    [Test]
    public async Task Drain_WithACallerThatBlocks_LetsTheOthersGoOn(CancellationToken token)
    {
        using var others = new CountdownEvent(20);
        var blocked = new TaskCompletionSource<bool>();
        _completions.Add(new Caller(() => blocked.SetResult(others.Wait(Patience.Time, token))));
        for (var i = 0; i < 20; i++)
        {
            _completions.Add(new Caller(() => others.Signal()));
        }

        await Task.Run(_completions.Drain, token).WaitAsync(token);

        Assert.That(await blocked.Task, Is.True);
    }

    [Test]
    public async Task Schedule_WithNobodyDraining_LetsCallersGoOnInThePool(CancellationToken token)
    {
        var wentOn = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _completions.Add(new Caller(wentOn.SetResult));

        _completions.Schedule();

        await wentOn.Task.WaitAsync(token);
    }

    [Test]
    public void Wake_WhileRequestsAreHandled_IsPutOffUntilAllAre()
    {
        var (first, written) = StartWriter();
        var (second, alsoWritten) = StartWriter();
        CompletionQueue.BeginHandling();
        for (var id = 1u; id <= 10; id++)
        {
            first.Append(id, TestNode.Read("key"));
            _completions.Wake(first);
            second.Append(id, TestNode.Read("key"));
            _completions.Wake(second);
        }

        Assert.That(written.Length + alsoWritten.Length, Is.Zero);
        _completions.EndHandling();
        Assert.That(written.Length, Is.Positive.And.EqualTo(alsoWritten.Length));
        var before = written.Length;
        first.Append(11, TestNode.Read("key"));
        _completions.Wake(first);
        Assert.That(written.Length, Is.GreaterThan(before), "after that at once");
    }

    /// <summary>A call drained last has no helper behind it, so what it sends goes out before it may block.</summary>
    [Test]
    public void Wake_ByTheLastCallDrained_IsAtOnce()
    {
        var (writer, written) = StartWriter();
        var length = 0L;
        _completions.Add(
            new Caller(() =>
            {
                writer.Append(1, TestNode.Read("key"));
                _completions.Wake(writer);
                length = written.Length;
            })
        );

        _completions.Drain();

        Assert.That(length, Is.Positive);
    }

    /// <summary>Several writers in the list of those put off, pushed and taken out by several threads: none may be forgotten there.</summary>
    [Test]
    [Category("Slow")]
    public void Wake_OfManyWritersByManyThreads_SendsEverything()
    {
        const int Threads = 4;
        const int Batches = 400_000;
        var written = new long[5];
        var writers = written
            .Select(
                (_, index) =>
                    StartWriter(
                        (batch, _) =>
                        {
                            Volatile.Write(ref written[index], written[index] + batch.Bytes.Length);
                            return Task.CompletedTask;
                        }
                    )
            )
            .ToArray();
        var appended = new long[writers.Length];
        writers[0].Append(1, MessageKind.AskOnBulk);
        writers[0].Wake();
        var messageBytes = written[0];
        appended[0] = 1;

        Parallel.For(0, Threads, new ParallelOptions { MaxDegreeOfParallelism = Threads }, thread =>
        {
            var random = new Random(thread);
            for (var batch = 0; batch < Batches; batch++)
            {
                CompletionQueue.BeginHandling();
                for (var i = random.Next(1, 4); i > 0; i--)
                {
                    var index = random.Next(writers.Length);
                    Interlocked.Increment(ref appended[index]);
                    writers[index].Append(1, MessageKind.AskOnBulk);
                    _completions.Wake(writers[index]);
                }

                _completions.EndHandling();
            }
        });

        // A loop that is woken at the moment in which it lies down goes on in the pool.
        var expected = appended.Select(count => count * messageBytes).ToArray();
        SpinWait.SpinUntil(() => Read().SequenceEqual(expected), TestNode.Patience);
        Assert.That(Read(), Is.EqualTo(expected));

        IEnumerable<long> Read() => written.Select((_, index) => Volatile.Read(ref written[index]));
    }

    private static (BatchWriter Writer, SentBatches Written) StartWriter()
    {
        var sent = new SentBatches();
        return (StartWriter(sent.SendAsync), sent);
    }

    private static BatchWriter StartWriter(Func<Batch, bool, Task> send)
    {
        var writer = SentBatches.CreateWriter(PeerChannel.Data);
        _ = writer.RunAsync(send);
        return writer;
    }

    private sealed class Caller(Action goOn) : PeerCall
    {
        public override PeerRequest Request => TestNode.Read("key");

        protected override void OnEnded(PeerReply? reply, Exception? error) => goOn();
    }
}
