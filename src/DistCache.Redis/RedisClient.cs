using System.Buffers;
using System.Net;
using System.Text;
using DistCache.Entries;
using DistCache.Redis.Commands;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;
using Microsoft.AspNetCore.Connections;

namespace DistCache.Redis;

/// <summary>
/// A connected client. Pipelined commands run concurrently, unless one command writes a key that another uses. Replies keep the order of
/// the commands.
/// </summary>
internal sealed class RedisClient(ConnectionContext connection, RedisPort port, long id)
{
    private const int MaximumAtOnce = 256;

    /// <summary>The connection is closed after this many wrong passwords.</summary>
    private const int MaximumAttempts = 10;

    /// <summary>When this many bytes of replies are unsent, the next command waits until they are flushed.</summary>
    private const int FlushBytes = 1 << 20;

    private readonly NodeStore _store = port.Store.ForClient();

    /// <summary>Closes the connection if the client does not authenticate in time.</summary>
    private readonly CancellationTokenSource _deadline = new();
    private readonly Queue<ValueTask<Reply>> _running = new();

    /// <summary>The keys that running commands use. The value is true if a command writes the key.</summary>
    private readonly Dictionary<ReadOnlyMemory<byte>, bool> _used = new(BytesComparer.Instance);
    private readonly SemaphoreSlim _writing = new(1);
    private Subscriptions? _subscriptions;
    private int _wrongPasswords;

    public long Id => id;

    public RedisPort Port => port;

    /// <summary>The address of this machine that the client has reached.</summary>
    public IPAddress LocalAddress => AddressOf(connection.LocalEndPoint);

    public bool IsResp3 { get; set; }

    public string Name { get; set; } = "";

    public bool IsAuthenticated { get; private set; } = port.Options.Password is null;

    /// <summary>The client has asked which node leads which keys, so it can be sent to another node.</summary>
    public bool KnowsCluster { get; set; }

    /// <summary>The connection ends after the next reply.</summary>
    public bool IsEnding { get; set; }

    public bool HasSubscriptions => _subscriptions is { IsEmpty: false };

    public Subscriptions Subscriptions
    {
        get
        {
            if (_subscriptions is null)
            {
                _subscriptions = new Subscriptions(port.Store.Node.Cluster, connection.Abort);
                _ = PassOnAsync(_subscriptions);
            }

            return _subscriptions;
        }
    }

    /// <summary>The commands between <c>MULTI</c> and <c>EXEC</c>.</summary>
    public Transaction Transaction { get; private set; } = new();

    public bool IsSubscribed(string channel) => _subscriptions?.Has(channel) == true;

    public void Reset() =>
        (IsResp3, Name, KnowsCluster, IsAuthenticated, Transaction) = (false, "", false, port.Options.Password is null, new());

    /// <summary>Ends a transaction, and returns it.</summary>
    public Transaction EndTransaction()
    {
        var ended = Transaction;
        Transaction = new();
        return ended;
    }

    public async ValueTask<Reply> AuthenticateAsync(string? user, ReadOnlyMemory<byte> password)
    {
        if (port.Options.Password is null)
        {
            throw new RedisException(
                "ERR AUTH <password> called without any password configured for the default user. "
                    + "Are you sure your configuration is correct?"
            );
        }

        if (await port.Passwords.IsRightAsync(AddressOf(connection.RemoteEndPoint), user, password, _deadline.Token).ConfigureAwait(false))
        {
            _deadline.CancelAfter(Timeout.InfiniteTimeSpan);
            IsAuthenticated = true;
            return Reply.Ok;
        }

        IsEnding = ++_wrongPasswords >= MaximumAttempts;
        throw new RedisException("WRONGPASS invalid username-password pair or user is disabled.");
    }

    public async Task RunAsync()
    {
        var input = connection.Transport.Input;
        if (!IsAuthenticated)
        {
            _deadline.Token.Register(connection.Abort);
            _deadline.CancelAfter(port.Options.AuthenticationTimeout);
        }

        try
        {
            while (!IsEnding)
            {
                // The read is not cancelled when the client disconnects, so that commands already sent still run.
                var read = await input.ReadAsync().ConfigureAwait(false);
                var rest = read.Buffer;
                while (!IsEnding && TryRead(ref rest, out var arguments))
                {
                    if (arguments.Length > 0)
                    {
                        await BeginAsync(arguments).ConfigureAwait(false);
                    }
                }

                await ReplyAsync().ConfigureAwait(false);
                input.AdvanceTo(rest.Start, rest.End);
                if (read.IsCompleted)
                {
                    return;
                }
            }
        }
        catch (RespException exception)
        {
            _running.Enqueue(new(Reply.Error(exception.Message)));
            await ReplyAsync().ConfigureAwait(false);
        }
        catch (Exception exception) when (exception is OperationCanceledException or IOException)
        {
            // The client has gone.
        }
        finally
        {
            _deadline.Dispose();
            _subscriptions?.Dispose();
        }
    }

    private static IPAddress AddressOf(EndPoint? endPoint) =>
        ((IPEndPoint)endPoint!).Address is var address && address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address;

    private bool TryRead(ref ReadOnlySequence<byte> buffer, out ReadOnlyMemory<byte>[] arguments) =>
        RespReader.TryRead(ref buffer, port.Store.MaximumValueBytes, IsAuthenticated, out arguments);

    /// <summary>Starts a command, after waiting for the earlier commands that it must not overtake.</summary>
    private async ValueTask BeginAsync(ReadOnlyMemory<byte>[] arguments)
    {
        var command = CommandTable.Find(arguments[0].Span);
        if (command is null || !command.Takes(arguments.Length) || (!IsAuthenticated && !command.IsAllowedBeforeAuth))
        {
            Transaction.HasError = true;
            _running.Enqueue(new(Refuse(command, arguments)));
            return;
        }

        if (Transaction.IsOpen && !command.IsTransaction)
        {
            _running.Enqueue(new(Transaction.Queue(command, arguments)));
            return;
        }

        var hasKeys = !command.KeysOf(arguments).IsEmpty;
        if (
            !hasKeys
            || _running.Count >= MaximumAtOnce
            || _store.UnsentBytes >= FlushBytes
            || Conflicts(command, command.KeysOf(arguments))
        )
        {
            await ReplyAsync().ConfigureAwait(false);
        }

        var call = new CommandCall(command, arguments, _store, this);
        if (command.IsExclusive)
        {
            await RunAloneAsync(call).ConfigureAwait(false);
            return;
        }

        Start(call, command.KeysOf(arguments));
        if (!hasKeys)
        {
            // A command without keys may affect how later commands run, so wait for it.
            await ReplyAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Whether a running command uses one of these keys, and at least one of the two commands is a write.</summary>
    private bool Conflicts(Command command, ReadOnlySpan<ReadOnlyMemory<byte>> keys)
    {
        for (var i = 0; i < keys.Length && _used.Count > 0; i++)
        {
            if (_used.TryGetValue(keys[i], out var isChanged) && (isChanged || command.IsWrite))
            {
                return true;
            }
        }

        return false;
    }

    private void Start(CommandCall call, ReadOnlySpan<ReadOnlyMemory<byte>> keys)
    {
        var running =
            KnowsCluster && keys.Length > 0 && Slot.Of(keys[0].Span) is var slot && port.Map.FindOther(slot) is { } other
                ? new(Reply.Error($"MOVED {slot} {other.Host}:{other.Port}"))
                : RunAsync(call);
        _running.Enqueue(running);

        // A finished command cannot be overtaken, so its keys need no tracking. The exception is a write that returns values: they do not
        // count as unsent bytes, so the reply must be sent before the key is used again.
        if (!running.IsCompletedSuccessfully || (call.Command.IsWrite && running.Result.Kind is not (ReplyKind.Text or ReplyKind.Number)))
        {
            foreach (var key in keys)
            {
                _used[key] = call.Command.IsWrite;
            }
        }
    }

    private static Reply Refuse(Command? command, ReadOnlyMemory<byte>[] arguments)
    {
        const int Shown = 128;
        static string Show(ReadOnlyMemory<byte> text) =>
            Encoding.Latin1.GetString(text.Span[..Math.Min(text.Length, Shown)]).Split('\0')[0];
        return Reply.Error(
            command is null
                ? $"ERR unknown command '{Show(arguments[0])}', with args beginning with: "
                    + $"{string.Concat(arguments.Skip(1).Take(Shown / 8).Select(static argument => $"'{Show(argument)}' "))}"
            : !command.Takes(arguments.Length) ? RedisException.WrongCount(command.Name).Message
            : "NOAUTH Authentication required."
        );
    }

    /// <summary>Runs a command; its failures become replies.</summary>
    public static async ValueTask<Reply> RunAsync(CommandCall call)
    {
        try
        {
            return await call.Command.Run(call).ConfigureAwait(false);
        }
        catch (RedisException exception)
        {
            return Reply.Error(exception.Message);
        }
        catch (DistCacheUnavailableException exception)
        {
            return Reply.Error($"ERR {exception.Message}");
        }
        catch (ArgumentException exception)
        {
            return Reply.Error($"ERR {exception.Message}");
        }
    }

    private async ValueTask RunAloneAsync(CommandCall call)
    {
        await _writing.WaitAsync().ConfigureAwait(false);
        try
        {
            RespWriter.Write(connection.Transport.Output, await RunAsync(call).ConfigureAwait(false), IsResp3);
            await connection.Transport.Output.FlushAsync().ConfigureAwait(false);
        }
        finally
        {
            _writing.Release();
        }
    }

    /// <summary>Sends the replies of all running commands, in their order.</summary>
    private async ValueTask ReplyAsync()
    {
        if (_running.Count == 0)
        {
            return;
        }

        await _writing.WaitAsync().ConfigureAwait(false);
        try
        {
            while (_running.TryDequeue(out var running))
            {
                RespWriter.Write(connection.Transport.Output, await running.ConfigureAwait(false), IsResp3);
            }

            _used.Clear();
            _store.UnsentBytes = 0;
            await connection.Transport.Output.FlushAsync().ConfigureAwait(false);
        }
        finally
        {
            _writing.Release();
        }
    }

    private async Task PassOnAsync(Subscriptions subscriptions)
    {
        try
        {
            await foreach (var message in subscriptions.ReadAllAsync().ConfigureAwait(false))
            {
                await _writing.WaitAsync().ConfigureAwait(false);
                try
                {
                    RespWriter.Write(connection.Transport.Output, message, IsResp3);
                    await connection.Transport.Output.FlushAsync().ConfigureAwait(false);
                }
                finally
                {
                    _writing.Release();
                }
            }
        }
        catch (Exception exception) when (exception is IOException or InvalidOperationException or OperationCanceledException)
        {
            // The client has gone.
        }
    }
}
