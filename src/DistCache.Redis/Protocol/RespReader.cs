using System.Buffers;
using System.Buffers.Text;
using System.Text;

namespace DistCache.Redis.Protocol;

/// <summary>
/// Reads commands: arrays of bulk strings, as every client library sends them, or a line of words, as a person types them.
/// <code>
/// *2 CRLF $3 CRLF GET CRLF $1 CRLF k CRLF
/// GET k CRLF
/// </code>
/// Nothing is allocated before a command is complete.
/// </summary>
internal static class RespReader
{
    private const int MaximumLineBytes = 64 << 10;
    private const int MaximumArguments = 1 << 20;

    /// <summary>The arguments of one command together may exceed the limit for a single argument by this many bytes.</summary>
    private const int MaximumCommandBytes = 64 << 20;

    /// <summary>The limits that Redis applies to a client that has not authenticated yet.</summary>
    private const int MaximumArgumentsBefore = 10;
    private const int MaximumBulkBytesBefore = 16 << 10;

    private static ReadOnlySpan<byte> LineEnd => "\r\n"u8;

    /// <summary>
    /// Reads the next command and removes it from the buffer. Returns false if the command is not complete yet. For an empty command,
    /// <paramref name="arguments"/> is empty.
    /// </summary>
    /// <param name="buffer">The bytes that were received.</param>
    /// <param name="maximumBulkBytes">The maximum length of an argument.</param>
    /// <param name="isAuthenticated">Whether the client has authenticated, and so may send long commands.</param>
    /// <param name="arguments">The command's name and arguments. They are copied out of the buffer into one shared array.</param>
    /// <exception cref="RespException">The bytes are not a valid command.</exception>
    public static bool TryRead(
        ref ReadOnlySequence<byte> buffer,
        int maximumBulkBytes,
        bool isAuthenticated,
        out ReadOnlyMemory<byte>[] arguments
    )
    {
        arguments = [];
        var reader = new SequenceReader<byte>(buffer);
        if (!reader.TryPeek(out var first))
        {
            return false;
        }

        if (first != '*')
        {
            return TryReadWords(ref buffer, ref reader, ref arguments);
        }

        reader.Advance(1);
        if (!TryReadNumber(ref reader, "invalid multibulk length", out var count))
        {
            return false;
        }

        if (count > (isAuthenticated ? MaximumArguments : MaximumArgumentsBefore))
        {
            throw new RespException(isAuthenticated ? "invalid multibulk length" : "unauthenticated multibulk length");
        }

        // The first pass only checks that the whole command has arrived.
        var start = reader;
        long bytes = 0;
        for (var i = 0; i < count; i++)
        {
            if (!TryReadBulkLength(ref reader, maximumBulkBytes, isAuthenticated, out var length))
            {
                return false;
            }

            if (reader.Remaining < length + LineEnd.Length)
            {
                return false;
            }

            reader.Advance(length);
            if (!reader.IsNext(LineEnd, advancePast: true))
            {
                throw new RespException("expected CRLF behind the bulk string");
            }

            bytes += length;
            if (bytes > MaximumCommandBytes + maximumBulkBytes)
            {
                throw new RespException("the command is too long");
            }
        }

        if (count > 0)
        {
            arguments = Copy(start, (int)count, bytes, maximumBulkBytes, isAuthenticated);
        }

        buffer = buffer.Slice(reader.Position);
        return true;
    }

    private static ReadOnlyMemory<byte>[] Copy(
        SequenceReader<byte> reader,
        int count,
        long bytes,
        int maximumBulkBytes,
        bool isAuthenticated
    )
    {
        var (arguments, copy, position) = (new ReadOnlyMemory<byte>[count], GC.AllocateUninitializedArray<byte>((int)bytes), 0);
        for (var i = 0; i < count; i++)
        {
            TryReadBulkLength(ref reader, maximumBulkBytes, isAuthenticated, out var length);
            reader.TryCopyTo(copy.AsSpan(position, length));
            reader.Advance(length + LineEnd.Length);
            arguments[i] = copy.AsMemory(position, length);
            position += length;
        }

        return arguments;
    }

    private static bool TryReadBulkLength(ref SequenceReader<byte> reader, int maximumBulkBytes, bool isAuthenticated, out int length)
    {
        length = 0;
        if (!reader.TryPeek(out var mark))
        {
            return false;
        }

        if (mark != '$')
        {
            throw new RespException(
                $"expected '$', got '{(char.IsAsciiLetterOrDigit((char)mark) || char.IsPunctuation((char)mark) ? (char)mark : '?')}'"
            );
        }

        reader.Advance(1);
        if (!TryReadNumber(ref reader, "invalid bulk length", out var number))
        {
            return false;
        }

        if (number < 0 || number > maximumBulkBytes)
        {
            throw new RespException("invalid bulk length");
        }

        if (!isAuthenticated && number > MaximumBulkBytesBefore)
        {
            throw new RespException("unauthenticated bulk length");
        }

        length = (int)number;
        return true;
    }

    private static bool TryReadNumber(ref SequenceReader<byte> reader, string problem, out long number)
    {
        // Fast path: the line is nearly always within one segment of the buffer.
        if (Utf8Parser.TryParse(reader.UnreadSpan, out number, out var length) && reader.UnreadSpan[length..].StartsWith(LineEnd))
        {
            reader.Advance(length + LineEnd.Length);
            return true;
        }

        number = 0;
        if (!reader.TryReadTo(out ReadOnlySequence<byte> line, LineEnd))
        {
            return reader.Remaining > 32 ? throw new RespException(problem) : false;
        }

        Span<byte> digits = stackalloc byte[20];
        if (line.Length > digits.Length)
        {
            throw new RespException(problem);
        }

        line.CopyTo(digits);
        digits = digits[..(int)line.Length];
        return Utf8Parser.TryParse(digits, out number, out var used) && used == digits.Length ? true : throw new RespException(problem);
    }

    private static bool TryReadWords(
        ref ReadOnlySequence<byte> buffer,
        ref SequenceReader<byte> reader,
        ref ReadOnlyMemory<byte>[] arguments
    )
    {
        if (!reader.TryReadTo(out ReadOnlySequence<byte> line, (byte)'\n'))
        {
            return buffer.Length > MaximumLineBytes ? throw new RespException("too big inline request") : false;
        }

        var copy = line.ToArray().AsMemory();
        List<ReadOnlyMemory<byte>> words = [];
        foreach (var range in copy.Span.SplitAny(" \t\r"u8))
        {
            if (range.End.Value > range.Start.Value)
            {
                words.Add(copy[range]);
            }
        }

        if (words.Count > 0 && (Ascii.EqualsIgnoreCase(words[0].Span, "POST"u8) || Ascii.EqualsIgnoreCase(words[0].Span, "Host:"u8)))
        {
            // Cross-protocol scripting: a web page can make a browser send an HTTP request whose body contains commands.
            throw new RespException("this is no HTTP server");
        }

        arguments = [.. words];
        buffer = buffer.Slice(reader.Position);
        return true;
    }
}
