using System.Buffers;
using System.Text;
using DistCache.Entries;

namespace DistCache.Persistence;

/// <summary>The records of entries that must reach the disk together.</summary>
internal sealed class RecordGroup
{
    /// <summary>No key has this character, because keys are decoded as Latin-1.</summary>
    private const char Separator = '\u0100';

    private readonly ArrayBufferWriter<byte> _records = new();
    private readonly StringBuilder _keys = new();

    public ReadOnlyMemory<byte> Records => _records.WrittenMemory;

    /// <summary>Equal for groups with the same keys, and different from each single key.</summary>
    public string Name => _keys.ToString();

    /// <summary>The version of the last entry.</summary>
    public EntryVersion Version { get; private set; }

    public void Add(ReadOnlySpan<byte> key, in EntryInfo info, in ReadOnlySequence<byte> value)
    {
        var length = RecordFormat.EntryBytes(key.Length, info, (int)value.Length);
        value.CopyTo(RecordFormat.WriteEntry(_records.GetSpan(length)[..length], key, info));
        _records.Advance(length);
        _keys.Append(Encoding.Latin1.GetString(key)).Append(Separator);
        Version = info.Version;
    }
}
