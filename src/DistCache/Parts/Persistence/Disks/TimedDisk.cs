using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Persistence;

/// <summary>Detects a disk that hangs. The stall is only reported, and the operation keeps waiting.</summary>
internal sealed class TimedDisk(IDisk disk, TimeProvider time, ILogger logger) : IDisk
{
    /// <summary>How long one operation may take. A busy disk may take seconds to sync.</summary>
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(20);

    private static readonly string NoResponse = $"the disk has not responded for {Limit.TotalSeconds:F0} s";

    private int _overdue;

    /// <summary>A message while the disk hangs; otherwise null.</summary>
    public string? Stall => Volatile.Read(ref _overdue) > 0 ? NoResponse : null;

    public string Name => disk.Name;

    public ValueTask<IReadOnlyList<string>> OpenAsync() => WaitAsync(disk.OpenAsync());

    public async ValueTask<IDiskFile> CreateAsync(string name) =>
        new TimedFile(this, await WaitAsync(disk.CreateAsync(name)).ConfigureAwait(false));

    public async ValueTask<IDiskFile> ReadAsync(string name) =>
        new TimedFile(this, await WaitAsync(disk.ReadAsync(name)).ConfigureAwait(false));

    public ValueTask DeleteAsync(string name) => WaitAsync(disk.DeleteAsync(name));

    public ValueTask MoveAsync(string name, string newName) => WaitAsync(disk.MoveAsync(name, newName));

    public ValueTask SyncAsync() => WaitAsync(disk.SyncAsync());

    public void Dispose() => disk.Dispose();

    private async ValueTask WaitAsync(ValueTask operation) => await WaitAsync(DoneAsync(operation)).ConfigureAwait(false);

    private static async ValueTask<bool> DoneAsync(ValueTask operation)
    {
        await operation.ConfigureAwait(false);
        return true;
    }

    private async ValueTask<T> WaitAsync<T>(ValueTask<T> operation)
    {
        var task = operation.AsTask();
        try
        {
            return await task.WaitAsync(Limit, time).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            return await WaitOverdueAsync(task).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Waits for an operation that has timed out. If the log and a snapshot hang at the same time, the stall is logged once.
    /// </summary>
    private async Task<T> WaitOverdueAsync<T>(Task<T> operation)
    {
        if (Interlocked.Increment(ref _overdue) == 1)
        {
            Log.DiskStalled(logger, Name, Limit.TotalSeconds);
        }

        try
        {
            return await operation.ConfigureAwait(false);
        }
        finally
        {
            if (Interlocked.Decrement(ref _overdue) == 0)
            {
                Log.DiskResponds(logger, Name);
            }
        }
    }

    private sealed class TimedFile(TimedDisk disk, IDiskFile file) : IDiskFile
    {
        public long Length => file.Length;

        public ValueTask AppendAsync(IReadOnlyList<ReadOnlyMemory<byte>> pieces) => disk.WaitAsync(file.AppendAsync(pieces));

        public ValueTask SyncAsync() => disk.WaitAsync(file.SyncAsync());

        public ValueTask<int> ReadAsync(long position, Memory<byte> buffer) => disk.WaitAsync(file.ReadAsync(position, buffer));

        public void Dispose() => file.Dispose();
    }
}
