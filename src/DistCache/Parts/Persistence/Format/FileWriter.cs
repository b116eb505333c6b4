namespace DistCache.Persistence;

/// <summary>Writes a log or a snapshot, block by block.</summary>
internal sealed class FileWriter : IDisposable
{
    /// <summary>
    /// Limits the size of a block, because a reader loads a whole block into memory. Every block of a log is synced before the next block
    /// is written.
    /// </summary>
    public const int MaximumBlockBytes = 8 << 20;

    private readonly IDiskFile _file;
    private readonly uint _salt;

    private FileWriter(IDiskFile file, uint salt) => (_file, _salt) = (file, salt);

    public long Length => _file.Length;

    /// <summary>Creates a file with its first records.</summary>
    public static async ValueTask<FileWriter> CreateAsync(IDisk disk, string name, uint salt, byte[] first)
    {
        var writer = new FileWriter(await disk.CreateAsync(name).ConfigureAwait(false), salt);
        try
        {
            await writer._file.AppendAsync([BlockFormat.FileHead(salt)]).ConfigureAwait(false);
            await writer._file.SyncAsync().ConfigureAwait(false);
            await writer.CommitAsync([first]).ConfigureAwait(false);
            return writer;
        }
        catch
        {
            writer.Dispose();
            throw;
        }
    }

    public ValueTask AppendAsync(IReadOnlyList<ReadOnlyMemory<byte>> records) =>
        _file.AppendAsync([BlockFormat.Head(_salt, records), .. records]);

    /// <summary>Writes the records in as few blocks as possible, and syncs each block.</summary>
    public async ValueTask CommitAsync(IReadOnlyList<ReadOnlyMemory<byte>> pieces)
    {
        for (var next = 0; next < pieces.Count; )
        {
            List<ReadOnlyMemory<byte>> block = [];
            for (var length = 0L; next < pieces.Count && (length == 0 || length + pieces[next].Length <= MaximumBlockBytes); next++)
            {
                block.Add(pieces[next]);
                length += pieces[next].Length;
            }

            await AppendAsync(block).ConfigureAwait(false);
            await _file.SyncAsync().ConfigureAwait(false);
        }
    }

    public void Dispose() => _file.Dispose();
}
