using DistCache.Diagnostics;

namespace DistCache.Tests.Diagnostics;

[NonParallelizable]
internal sealed class OperationRecorderTests
{
    [Test]
    public void Read_AfterTheNodeHasGone_CountsNothingMore()
    {
        var recorder = new OperationRecorder();
        recorder.Read();
        Metrics.OperationEnded(Operation.Get, "hit", TimeSpan.Zero);
        Assert.That(recorder.Read().Hits, Is.GreaterThan(0));

        recorder.Dispose();
        var last = recorder.Read();
        Metrics.OperationEnded(Operation.Get, "hit", TimeSpan.Zero);
        Assert.That(recorder.Read().Hits, Is.EqualTo(last.Hits));
    }
}
