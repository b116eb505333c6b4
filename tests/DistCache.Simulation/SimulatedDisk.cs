using System.Runtime.InteropServices;
using DistCache.Persistence;

namespace DistCache.Simulation;

/// <summary>
/// The disk of a machine. A process that is killed leaves what it wrote, but for the end of a write that was under way. A loss of power also takes what was not synced, in
/// whole or in part, and may bring back files that were deleted a moment ago.
/// </summary>
internal sealed class SimulatedDisk(Simulation simulation, int seed)
{
    private static readonly TimeSpan LongestOperation = TimeSpan.FromMilliseconds(20);

    /// <summary>A deletion survives a loss of power after this time.</summary>
    private static readonly TimeSpan DeletionDelay = TimeSpan.FromSeconds(5);

    private const int SectorBytes = 512;

    private readonly Random _random = new(seed);
    private readonly Dictionary<string, (Content Content, TimeSpan At)> _deleted = [];
    private Dictionary<string, Content> _files = [];

    /// <summary>Called before each operation.</summary>
    public Action? Touched { get; set; }

    /// <summary>Nothing that is asked of it completes.</summary>
    public bool IsHanging { get; set; }

    /// <summary>So much longer each operation takes.</summary>
    public TimeSpan Delay { get; set; }

    /// <summary>Why each operation fails; null while none does.</summary>
    public string? Fault { get; set; }

    public IReadOnlyCollection<string> Names => _files.Keys;

    public IDisk Mount(Life life) => new Mounted(this, life);

    /// <summary>The machine gets a new disk.</summary>
    public void Replace() => _files = [];

    public void Crash(bool isMachineOff)
    {
        foreach (var content in _files.Values)
        {
            content.Crash(_random, isMachineOff);
        }

        foreach (var (name, (content, at)) in _deleted.OrderBy(static deleted => deleted.Key, StringComparer.Ordinal))
        {
            if (isMachineOff && simulation.Elapsed - at < DeletionDelay && _random.Next(2) == 0)
            {
                content.Crash(_random, isMachineOff);
                _files.TryAdd(name, content);
            }
        }

        _deleted.Clear();
        _files = _files.Where(file => !isMachineOff || file.Value.Synced > 0 || _random.Next(2) == 0).ToDictionary();
    }

    private sealed class Content
    {
        public List<byte> Bytes { get; } = [];

        public int Synced { get; set; }

        /// <summary>The end of what was written completely.</summary>
        public int Written { get; set; }

        public void Crash(Random random, bool isMachineOff)
        {
            var certain = isMachineOff ? Synced : Written;
            var length = random.Next(certain, Bytes.Count + 1);
            Bytes.RemoveRange(length, Bytes.Count - length);
            for (var sector = certain; isMachineOff && sector < length; sector += SectorBytes)
            {
                for (var i = sector; random.Next(3) == 0 && i < Math.Min(length, sector + SectorBytes); i++)
                {
                    Bytes[i] = 0;
                }
            }

            Synced = Written = length;
        }
    }

    private sealed class Mounted(SimulatedDisk disk, Life life) : IDisk
    {
        public string Name => $"/{life.Node.Name}";

        public ValueTask<IReadOnlyList<string>> OpenAsync() =>
            disk.Do<IReadOnlyList<string>>(life, () => [.. disk._files.Keys.Order(StringComparer.Ordinal)]);

        public ValueTask<IDiskFile> CreateAsync(string name) =>
            disk.Do<IDiskFile>(life, () => new OpenFile(disk, life, disk._files[name] = new Content()));

        public ValueTask<IDiskFile> ReadAsync(string name) => disk.Do<IDiskFile>(life, () => new OpenFile(disk, life, disk._files[name]));

        public async ValueTask DeleteAsync(string name) => await disk.Do(life, () =>
            {
                if (disk._files.Remove(name, out var content))
                {
                    disk._deleted[name] = (content, life.Node.Simulation.Elapsed);
                }

                return true;
            });

        /// <summary>No node looks into a sub-folder, so a move is a deletion here. A loss of power may undo it in the same way.</summary>
        public ValueTask MoveAsync(string name, string subFolder) => DeleteAsync(name);

        public void Dispose() { }
    }

    private sealed class OpenFile(SimulatedDisk disk, Life life, Content content) : IDiskFile
    {
        public long Length => content.Bytes.Count;

        public async ValueTask AppendAsync(IReadOnlyList<ReadOnlyMemory<byte>> pieces)
        {
            foreach (var piece in pieces)
            {
                content.Bytes.AddRange(piece.Span);
            }

            await disk.Do(life, () => content.Written = content.Bytes.Count);
        }

        public async ValueTask SyncAsync() => await disk.Do(life, () => content.Synced = content.Bytes.Count);

        public async ValueTask<int> ReadAsync(long position, Memory<byte> buffer)
        {
            await disk.Do(life, static () => true);
            var count = (int)Math.Clamp(content.Bytes.Count - position, 0, buffer.Length);
            CollectionsMarshal.AsSpan(content.Bytes).Slice((int)Math.Min(position, content.Bytes.Count), count).CopyTo(buffer.Span);
            return count;
        }

        public void Dispose() { }
    }

    /// <summary>Completes after a while, if the process lives that long.</summary>
    private ValueTask<T> Do<T>(Life life, Func<T> operation)
    {
        Touched?.Invoke();
        if (Fault is { } fault)
        {
            return ValueTask.FromException<T>(new IOException(fault));
        }

        // Inline on purpose: a continuation runs inside the event that completes it.
        var done = new TaskCompletionSource<T>();
        if (!life.IsOver && !IsHanging)
        {
            simulation.Schedule(Delay + (LongestOperation * _random.NextDouble()), life, () => done.SetResult(operation()));
        }

        return new ValueTask<T>(done.Task);
    }
}
