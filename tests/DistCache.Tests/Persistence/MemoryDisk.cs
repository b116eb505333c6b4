using DistCache.Persistence;

namespace DistCache.Tests.Persistence;

/// <summary>A folder in memory, whose operations complete at once.</summary>
internal sealed class MemoryDisk : IDisk
{
    public SortedDictionary<string, byte[]> Files { get; init; } = new(StringComparer.Ordinal);

    /// <summary>The files in sub-folders.</summary>
    public SortedDictionary<string, byte[]> Moved { get; } = new(StringComparer.Ordinal);

    /// <summary>Called before each write; may throw.</summary>
    public Action Writing { get; set; } = static () => { };

    /// <summary>What each sync waits for.</summary>
    public Task Syncing { get; set; } = Task.CompletedTask;

    /// <summary>What the opening of each file for reading waits for.</summary>
    public Func<Task> Reading { get; set; } = static () => Task.CompletedTask;

    public string Name => "memory";

    public MemoryDisk Copy() => new() { Files = new SortedDictionary<string, byte[]>(Files, StringComparer.Ordinal) };

    public ValueTask<IReadOnlyList<string>> OpenAsync() => new([.. Files.Keys]);

    public ValueTask<IDiskFile> CreateAsync(string name)
    {
        Writing();
        Files[name] = [];
        return new(new OpenFile(this, name));
    }

    public async ValueTask<IDiskFile> ReadAsync(string name)
    {
        await Reading();
        return new OpenFile(this, name);
    }

    public ValueTask DeleteAsync(string name)
    {
        Writing();
        Files.Remove(name);
        return default;
    }

    public ValueTask MoveAsync(string name, string subFolder)
    {
        Writing();
        Moved.Add(name, Files[name]);
        Files.Remove(name);
        return default;
    }

    public void Dispose() { }

    private sealed class OpenFile(MemoryDisk disk, string name) : IDiskFile
    {
        public long Length => disk.Files[name].Length;

        public ValueTask AppendAsync(IReadOnlyList<ReadOnlyMemory<byte>> pieces)
        {
            disk.Writing();
            disk.Files[name] = pieces.Aggregate(disk.Files[name], static (bytes, piece) => [.. bytes, .. piece.Span]);
            return default;
        }

        public ValueTask SyncAsync() => new(disk.Syncing);

        public ValueTask<int> ReadAsync(long position, Memory<byte> buffer)
        {
            var rest = disk.Files[name].AsSpan((int)Math.Min(position, Length));
            rest = rest[..Math.Min(rest.Length, buffer.Length)];
            rest.CopyTo(buffer.Span);
            return new(rest.Length);
        }

        public void Dispose() { }
    }
}
