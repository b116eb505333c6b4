using DistCache.Hosting;
using DistCache.Tests.Membership;

namespace DistCache.Tests.Hosting;

public sealed class MemoryBudgetCheckTests
{
    private const long MiB = 1 << 20;

    [TestCase(256, 576, 768, true, Description = "a container's default: three quarters for the heap")]
    [TestCase(192, 576, 768, false)]
    [TestCase(256, 384, 768, false, Description = "GCHeapHardLimitPercent = 50")]
    [TestCase(2_000, 16_000, 16_000, false, Description = "a machine without a limit")]
    [TestCase(17_000, 16_000, 16_000, true)]
    [TestCase(2_000, 15_000, 16_000, true, Description = "GCHeapHardLimit")]
    public void Exceeds_EntriesAndHeapBeyondTheMemory_IsTrue(long sizeLimit, long heapLimit, long memory, bool expected) =>
        Assert.That(MemoryBudgetCheck.Exceeds(sizeLimit * MiB, heapLimit * MiB, memory * MiB), Is.EqualTo(expected));

    /// <summary>The figures of the Kubernetes manifest. The memory is computed from 90 % of it, and comes out a byte too small.</summary>
    [Test]
    public void Exceeds_ABudgetThatFitsExactly_IsFalse() =>
        Assert.That(MemoryBudgetCheck.Exceeds(256 * MiB, 768 * MiB, (1024 * MiB) - 1), Is.False);

    [Test]
    public void Run_WithMoreThanAnyMachineHas_WarnsOnceWithTheNumbers()
    {
        var log = new LineLogger();

        MemoryBudgetCheck.Run(long.MaxValue / 2, log);
        MemoryBudgetCheck.Run(1, log);

        Assert.That(log.Lines, Has.Length.EqualTo(1));
        Assert.That(log.Lines[0], Does.Contain("Memory.SizeLimit").And.Contain($"{long.MaxValue / 2}"));
    }
}
