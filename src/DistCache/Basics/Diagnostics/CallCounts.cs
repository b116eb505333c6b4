using System.Runtime.CompilerServices;

namespace DistCache.Diagnostics;

/// <summary>How a call of the application has ended.</summary>
internal enum CallResult
{
    Hit,
    Miss,
    Failed,

    /// <summary>Neither a hit, a miss nor a failure, such as a write or a call that its caller has cancelled.</summary>
    Other,
}

/// <summary>
/// Counts the calls of this process by kind of use and result, whether or not anybody listens. Each thread has counters of its own, so a
/// call costs one plain increment. A new thread continues the counters of a thread that has ended, so there are never more counters than
/// there have been threads at the same time.
/// </summary>
internal sealed class CallCounts
{
    private const int Results = (int)CallResult.Other + 1;
    private const int Uses = (int)CacheUse.Internal + 1;

    /// <summary>A cache line of unused counters at the end keeps the counters of two threads apart.</summary>
    private const int Padding = 8;

    [ThreadStatic]
    private static CallCounts? _own;

    /// <summary>The head of the list of all counters, which only grows.</summary>
    private static CallCounts? _first;

    /// <summary>The <see cref="Environment.TickCount64"/> of the application's last failed call; 0 before the first.</summary>
    private static long _failedAt;

    private CallCounts? _next;
    private Thread _thread = Thread.CurrentThread;
    private Counters _counters;

    private CallCounts() { }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Add(CacheUse use, CallResult result)
    {
        if ((_own ?? TryAssign()) is { } own)
        {
            ref var counter = ref own._counters[((int)use * Results) + (int)result];
            Volatile.Write(ref counter, counter + 1);
        }
    }

    public static void AddFailure(CacheUse use)
    {
        Add(use, CallResult.Failed);
        if (use != CacheUse.Internal)
        {
            Volatile.Write(ref _failedAt, Environment.TickCount64);
        }
    }

    public static bool HasFailedWithin(TimeSpan time) =>
        Volatile.Read(ref _failedAt) is not 0 and var at && Environment.TickCount64 - at < time.TotalMilliseconds;

    /// <summary>The calls since the start of the process, without the library's own. Unused kinds of use are left out.</summary>
    public static (UseCounts[] Uses, long Failures) Read()
    {
        List<UseCounts> uses = [];
        var failures = 0L;
        for (var use = CacheUse.DistributedCache; use < CacheUse.Internal; use++)
        {
            var (hits, misses, failed) = (Sum(use, CallResult.Hit), Sum(use, CallResult.Miss), Sum(use, CallResult.Failed));
            failures += failed;
            if (hits + misses + failed + Sum(use, CallResult.Other) is > 0 and var operations)
            {
                uses.Add(new UseCounts(use.ToTag(), operations, hits, misses));
            }
        }

        return ([.. uses], failures);
    }

    /// <summary>Null while the heap is full: a call must not fail because it cannot be counted.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    private static CallCounts? TryAssign()
    {
        try
        {
            return _own = TakeAbandoned() ?? Create();
        }
        catch (OutOfMemoryException)
        {
            return null;
        }
    }

    private static CallCounts? TakeAbandoned()
    {
        for (var counts = Volatile.Read(ref _first); counts is not null; counts = counts._next)
        {
            var thread = counts._thread;
            if (!thread.IsAlive && Interlocked.CompareExchange(ref counts._thread, Thread.CurrentThread, thread) == thread)
            {
                return counts;
            }
        }

        return null;
    }

    private static CallCounts Create()
    {
        var counts = new CallCounts();
        do
        {
            counts._next = Volatile.Read(ref _first);
        } while (Interlocked.CompareExchange(ref _first, counts, counts._next) != counts._next);

        return counts;
    }

    private static long Sum(CacheUse use, CallResult result)
    {
        var sum = 0L;
        for (var counts = Volatile.Read(ref _first); counts is not null; counts = counts._next)
        {
            sum += Volatile.Read(ref counts._counters[((int)use * Results) + (int)result]);
        }

        return sum;
    }

    [InlineArray((Uses * Results) + Padding)]
    private struct Counters
    {
        private long _first;
    }
}
