using DistCache.Engine;

namespace DistCache.Redis;

/// <summary>Reads a value that must be counted before its owners send it.</summary>
internal static class LargeRead
{
    /// <summary>Asks again if the value has outgrown the guess. The guess grows each time, so the longest value bounds the loop.</summary>
    public static async Task<EntryRead> RunAsync(IEntries entries, ReadOnlyMemory<byte> key, ReadMode mode, CommandMemory memory)
    {
        var turn = mode.GuessedLength > CommandMemory.SmallBytes ? memory.LargeReadTurn : null;
        await (turn?.WaitAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        try
        {
            while (!memory.IsRefused)
            {
                var read = await entries.ReadAsync(key, mode, CancellationToken.None).ConfigureAwait(false);
                if (read.WithheldLength == 0)
                {
                    return read;
                }

                mode = mode with { GuessedLength = read.WithheldLength };
            }

            throw CommandMemory.Refusal;
        }
        finally
        {
            turn?.Release();
        }
    }
}
