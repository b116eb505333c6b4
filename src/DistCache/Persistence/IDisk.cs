namespace DistCache.Persistence;

/// <summary>A folder that belongs to one node. The simulation has another implementation, which loses what was not synced.</summary>
/// <remarks>
/// Every method may throw <see cref="IOException"/> or <see cref="UnauthorizedAccessException"/>, and may take as long as the disk does.
/// </remarks>
internal interface IDisk : IDisposable
{
    /// <summary>The folder, for log messages.</summary>
    string Name { get; }

    /// <summary>Locks the folder for this node, and returns the names of its files.</summary>
    ValueTask<IReadOnlyList<string>> OpenAsync();

    /// <summary>Creates an empty file.</summary>
    ValueTask<IDiskFile> CreateAsync(string name);

    /// <summary>Opens a file to read it.</summary>
    ValueTask<IDiskFile> ReadAsync(string name);

    /// <summary>Deletes a file, if it exists.</summary>
    ValueTask DeleteAsync(string name);

    /// <summary>Moves a file to a sub-folder, which is created if necessary. Never replaces a file there.</summary>
    ValueTask MoveAsync(string name, string subFolder);
}

/// <summary>An open file.</summary>
internal interface IDiskFile : IDisposable
{
    long Length { get; }

    /// <summary>Appends the buffers to the file.</summary>
    ValueTask AppendAsync(IReadOnlyList<ReadOnlyMemory<byte>> pieces);

    /// <summary>Completes when everything that was written before survives a loss of power.</summary>
    ValueTask SyncAsync();

    /// <summary>Fills the buffer from this position on. Returns fewer bytes only at the end of the file.</summary>
    ValueTask<int> ReadAsync(long position, Memory<byte> buffer);
}
