using System.Diagnostics.CodeAnalysis;
using DistCache.Entries;

namespace DistCache.Persistence;

/// <summary>How a file ends.</summary>
internal enum FileEnd
{
    /// <summary>After a block.</summary>
    Whole,

    /// <summary>In the middle of a block that was being written: nothing readable follows.</summary>
    CutOff,

    /// <summary>A damaged block is followed by a sound one. A block is written after the one before it was synced, so synced changes are lost.</summary>
    Damaged,
}

/// <summary>Reads the blocks of a file in order, and checks them.</summary>
internal sealed class FileReader : IDisposable
{
    private const int SearchBytes = 1 << 20;

    private readonly IDiskFile _file;
    private readonly uint _salt;
    private readonly byte[] _head = new byte[BlockFormat.HeadBytes];
    private byte[] _block = new byte[64 << 10];

    private FileReader(IDiskFile file, uint salt) => (_file, _salt) = (file, salt);

    /// <summary>Where the next block begins.</summary>
    public long Position { get; private set; } = BlockFormat.FileHeadBytes;

    /// <summary>How the file ends; valid when <see cref="ReadAsync"/> has returned null.</summary>
    public FileEnd End { get; private set; }

    /// <summary>Opens a file. Null if the process ended while it created the file.</summary>
    /// <exception cref="InvalidDataException">This release cannot read the file.</exception>
    [SuppressMessage("Reliability", "CA2000:Dispose objects before losing scope", Justification = "The reader disposes the file.")]
    public static async ValueTask<FileReader?> OpenAsync(IDisk disk, string name)
    {
        var file = await disk.ReadAsync(name).ConfigureAwait(false);
        try
        {
            var head = new byte[BlockFormat.FileHeadBytes];
            await file.ReadAsync(0, head).ConfigureAwait(false);
            return file.Length <= head.Length ? Close(file) : new FileReader(file, BlockFormat.ReadFileHead(head));
        }
        catch (InvalidDataException exception)
        {
            file.Dispose();
            throw new InvalidDataException($"{name} cannot be read: {exception.Message}", exception);
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>The records of the next block, valid until the next call; null at the end of what can be read.</summary>
    public async ValueTask<ReadOnlyMemory<byte>?> ReadAsync()
    {
        if (Position >= _file.Length)
        {
            End = FileEnd.Whole;
            return null;
        }

        if (await ReadBlockAsync(Position).ConfigureAwait(false) is { } records)
        {
            Position += BlockFormat.HeadBytes + records.Length;
            return records;
        }

        End = await FindBlockAsync(Position + 1).ConfigureAwait(false) ? FileEnd.Damaged : FileEnd.CutOff;
        return null;
    }

    public void Dispose() => _file.Dispose();

    private static FileReader? Close(IDiskFile file)
    {
        file.Dispose();
        return null;
    }

    private async ValueTask<ReadOnlyMemory<byte>?> ReadBlockAsync(long position)
    {
        if (await _file.ReadAsync(position, _head).ConfigureAwait(false) < _head.Length
            || !BlockFormat.TryReadHead(_head, _salt, out var length, out var checksum)
            || length > _file.Length - position - BlockFormat.HeadBytes)
        {
            return null;
        }

        if (_block.Length < length)
        {
            _block = GC.AllocateUninitializedArray<byte>(length);
        }

        var records = _block.AsMemory(0, length);
        return await _file.ReadAsync(position + BlockFormat.HeadBytes, records).ConfigureAwait(false) == length && Crc32C.Of(records.Span) == checksum ? records : null;
    }

    private async ValueTask<bool> FindBlockAsync(long from)
    {
        var window = new byte[SearchBytes];
        for (var start = from; start + BlockFormat.HeadBytes <= _file.Length; start += SearchBytes - BlockFormat.HeadBytes + 1)
        {
            var count = await _file.ReadAsync(start, window).ConfigureAwait(false);
            for (var i = 0; i + BlockFormat.HeadBytes <= count; i++)
            {
                if (BlockFormat.TryReadHead(window.AsSpan(i, BlockFormat.HeadBytes), _salt, out _, out _) && await ReadBlockAsync(start + i).ConfigureAwait(false) is not null)
                {
                    return true;
                }
            }
        }

        return false;
    }
}
