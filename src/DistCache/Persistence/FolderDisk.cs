using Microsoft.Win32.SafeHandles;

namespace DistCache.Persistence;

/// <summary>A folder of the file system. A lock file keeps other nodes out of it.</summary>
/// <remarks>
/// All calls run on the thread pool, because a disk may hang. The folder itself is not synced. On the usual journaling file systems,
/// syncing a new file also persists its name. A deleted file that reappears after a crash is harmless, because it is older than a complete
/// snapshot.
/// </remarks>
internal sealed class FolderDisk(string path) : IDisk
{
    private const string LockName = "lock";

    /// <summary>
    /// The HResults with which .NET reports a file that another process has locked. They must be told apart from the errors of a read-only
    /// or failing disk, after which the files are deleted as soon as possible.
    /// </summary>
    private const int SharingViolation = unchecked((int)0x8007_0020);
    private const int LinuxWouldBlock = 11;
    private const int MacWouldBlock = 35;

    private FileStream? _lock;

    public string Name => path;

    public ValueTask<IReadOnlyList<string>> OpenAsync() =>
        Run<IReadOnlyList<string>>(() =>
        {
            Directory.CreateDirectory(path);
            try
            {
                _lock ??= new FileStream(Path.Combine(path, LockName), FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            }
            catch (IOException exception) when (exception.HResult is SharingViolation or LinuxWouldBlock or MacWouldBlock)
            {
                throw new FolderTakenException("another process uses it. Give each node a folder of its own", exception);
            }

            return [.. Directory.EnumerateFiles(path).Select(static file => Path.GetFileName(file))];
        });

    public ValueTask<IDiskFile> CreateAsync(string name) =>
        Run<IDiskFile>(() => new DiskFile(File.OpenHandle(Path.Combine(path, name), FileMode.Create, FileAccess.Write, FileShare.Read)));

    public ValueTask<IDiskFile> ReadAsync(string name) =>
        Run<IDiskFile>(() => new DiskFile(File.OpenHandle(Path.Combine(path, name), options: FileOptions.SequentialScan)));

    public ValueTask DeleteAsync(string name) => new(Task.Run(() => File.Delete(Path.Combine(path, name))));

    public ValueTask MoveAsync(string name, string subFolder) =>
        new(
            Task.Run(() =>
            {
                var target = Directory.CreateDirectory(Path.Combine(path, subFolder));
                File.Move(Path.Combine(path, name), Path.Combine(target.FullName, name));
            })
        );

    public void Dispose() => _lock?.Dispose();

    private static ValueTask<T> Run<T>(Func<T> call) => new(Task.Run(call));

    private sealed class DiskFile(SafeFileHandle handle) : IDiskFile
    {
        public long Length { get; private set; } = RandomAccess.GetLength(handle);

        public async ValueTask AppendAsync(IReadOnlyList<ReadOnlyMemory<byte>> pieces)
        {
            await RandomAccess.WriteAsync(handle, pieces, Length).ConfigureAwait(false);
            Length += pieces.Sum(static piece => (long)piece.Length);
        }

        public ValueTask SyncAsync() => new(Task.Run(() => RandomAccess.FlushToDisk(handle)));

        public async ValueTask<int> ReadAsync(long position, Memory<byte> buffer)
        {
            var count = 0;
            while (
                count < buffer.Length
                && await RandomAccess.ReadAsync(handle, buffer[count..], position + count).ConfigureAwait(false) is > 0 and var read
            )
            {
                count += read;
            }

            return count;
        }

        public void Dispose() => handle.Dispose();
    }
}
