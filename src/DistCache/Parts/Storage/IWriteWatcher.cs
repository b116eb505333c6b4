using DistCache.Entries;

namespace DistCache.Storage;

/// <summary>Hears of each write to an <see cref="EntryStore"/>, on the writer's thread and after the write. It must not block.</summary>
internal interface IWriteWatcher
{
    /// <summary>An entry or a tombstone was offered to the store, which need not have kept it.</summary>
    void Written(ReadOnlySpan<byte> key, EntryVersion version);

    /// <summary>The keys with this prefix were cleared.</summary>
    void Cleared(ReadOnlySpan<byte> prefix);
}
