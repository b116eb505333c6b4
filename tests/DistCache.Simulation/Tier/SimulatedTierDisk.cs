using DistCache.Storage;

namespace DistCache.Simulation.Tier;

internal enum DiskFault
{
    None,
    Fails,
    Hangs,
    FlipsBits,
    Full,
}

/// <summary>The tier's files of one process. Each call takes effect after a random delay, so calls overtake each other.</summary>
internal sealed class SimulatedTierDisk(Simulation simulation, Life life) : ITierDisk
{
    public const long SizeLimit = 64 << 20;
    private const int SegmentBytes = 1 << 20;

    private readonly Dictionary<long, byte[]> _segments = [];
    private readonly Random _random = new(simulation.Random.Next());
    private bool _isInspected;

    public string Name => "tier";

    /// <summary>A call takes between half of this time and all of it.</summary>
    public TimeSpan Latency { get; set; } = TimeSpan.FromMilliseconds(2);

    /// <summary>Hanging calls continue when the fault ends.</summary>
    public DiskFault Fault { get; set; }

    public Task<bool> OpenAsync() => RunAsync(static () => { });

    public Task WriteAsync(long segment, long offset, ReadOnlyMemory<byte> bytes) =>
        RunAsync(() =>
        {
            if (Fault == DiskFault.Full)
            {
                throw new DiskFullException("No space left on device");
            }

            bytes.CopyTo((_segments.GetValueOrDefault(segment) ?? (_segments[segment] = new byte[SegmentBytes])).AsMemory((int)offset));
        });

    public Task ReadAsync(long segment, long offset, Memory<byte> buffer) =>
        RunAsync(() =>
        {
            (_segments.GetValueOrDefault(segment) ?? throw new FileNotFoundException()).AsMemory((int)offset, buffer.Length).CopyTo(buffer);
            if (Fault == DiskFault.FlipsBits && !_isInspected)
            {
                // The tests tell values apart by their first bytes.
                buffer.Span[0] ^= 1;
            }
        });

    public Task DeleteAsync(long segment) => RunAsync(() => _segments.Remove(segment));

    /// <summary>Reads a value for a check, at once and without faults. Null if the tier has given up its hanging disk.</summary>
    public int? Inspect(EntryStore store, byte[] key)
    {
        _isInspected = true;
        var load = store.LoadAsync(key).AsTask();
        _isInspected = false;
        using var loaded = load.IsCompleted ? load.Result : throw new InvalidOperationException("An inspection has to wait.");
        return loaded.Length == 0 ? null : BitConverter.ToInt32(loaded.Value.Span);
    }

    public void Dispose() => _segments.Clear();

    private async Task<bool> RunAsync(Action effect)
    {
        for (var waits = !_isInspected; waits; waits = Fault == DiskFault.Hangs)
        {
            var due = new TaskCompletionSource();
            var latency = Fault == DiskFault.Hangs ? TimeSpan.FromSeconds(1) : Latency;
            simulation.Schedule(latency * (1 + _random.NextDouble()) / 2, life, due.SetResult);
            await due.Task;
        }

        if (Fault == DiskFault.Fails && !_isInspected)
        {
            throw new IOException("Input/output error");
        }

        effect();
        return true;
    }
}
