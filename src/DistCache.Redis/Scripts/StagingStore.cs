using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Scripts;

/// <summary>
/// The entries as one run of a script sees them. The clock stands still, the version of each key is recorded at its first use, and writes
/// stay here until the commit. Reads block the script's thread, so no command uses this store from two threads.
/// </summary>
internal sealed class StagingStore(RedisStore target, ScriptBudget budget) : RedisStore(new FrozenTime(target.Now))
{
    /// <summary>The memory for recording a key.</summary>
    private const int KeyBytes = 448;

    /// <summary>Beyond this size, the commands of further keys are forgotten, so these keys cannot be repeated after a conflict.</summary>
    private const int MaximumRepeatableBytes = 8 << 20;

    private const int ValidationsAtOnce = 64;

    private readonly OrderedDictionary<ReadOnlyMemory<byte>, StagedKey> _keys = new(BytesComparer.Instance);
    private ulong _writes;
    private bool _isOutdated;

    /// <inheritdoc/>
    public override CommandMemory Memory => target.Memory;

    public IReadOnlyCollection<ReadOnlyMemory<byte>> Keys => _keys.Keys;

    public Repetition Repetition { get; set; }

    /// <summary>The memory of the running command's arguments.</summary>
    public long CommandBytes { get; set; }

    /// <summary>The entry after a write that is not stored yet.</summary>
    public static RedisEntry Change(RedisEntry held, RedisValue? value, Lifetime? lifetime, ulong version) =>
        value is null or { IsEmpty: true } || lifetime?.Remaining.Left <= 0
            ? default
            : new RedisEntry(value, new EntryVersion(version, 0), lifetime?.Remaining ?? held.Remaining)
            {
                EndsAt = lifetime?.EndsAt ?? held.EndsAt,
            };

    /// <summary>The bytes that are kept for the commit.</summary>
    public long Measure()
    {
        var (entryBytes, commandBytes) = (0L, 0L);
        foreach (var staged in _keys.Values)
        {
            staged.Commands = commandBytes + staged.Commands?.SizeBytes > MaximumRepeatableBytes ? null : staged.Commands;
            commandBytes += staged.Commands?.SizeBytes ?? 0;
            entryBytes += KeyBytes + staged.Key.Length + staged.ValueBytes;
        }

        return entryBytes + commandBytes;
    }

    /// <inheritdoc/>
    public override ValueTask<Reply> InspectAsync(ReadOnlyMemory<byte> key, Func<RedisEntry, Reply> function, bool isUse = true) =>
        UpdateAsync(key, held => (null, function(held)));

    /// <inheritdoc/>
    public override ValueTask<RedisEntry> ReadAsync(ReadOnlyMemory<byte> key, bool isUse = true, bool withValue = true) =>
        new(Observe(key, withValue));

    /// <inheritdoc/>
    public override ValueTask<bool> TryWriteAsync(
        ReadOnlyMemory<byte> key,
        ChangeCondition condition,
        EntryVersion expected,
        RedisValue? value,
        Lifetime? lifetime
    )
    {
        var isExpected =
            condition == ChangeCondition.Always
            || Observe(key, withValue: false).Version == (condition == ChangeCondition.Absent ? default : expected);
        if (isExpected)
        {
            Write(key, value, lifetime);
        }

        return new(isExpected);
    }

    /// <inheritdoc/>
    public override ValueTask<Reply> UpdateAsync(
        ReadOnlyMemory<byte> key,
        Func<RedisEntry, (RedisUpdate? Next, Reply Reply)> function,
        bool withValue = true
    )
    {
        // Each use of a key forgets its commands. Only a step that can be repeated, and has not thrown, puts them back.
        var commands = Load(key, withValue).Commands;
        var (next, reply) = function(Observe(key, withValue));
        if (next is { } update)
        {
            Write(key, update.Value, update.Lifetime);
        }

        if (
            Repetition != Repetition.Never
            && commands?.TryAdd(function, Repetition == Repetition.WithAnyReply ? null : reply, CommandBytes) == true
        )
        {
            _keys[key].Commands = commands;
        }

        return new(reply);
    }

    /// <summary>Stores the writes. Returns false, with nothing stored, if a key has changed since the script read it.</summary>
    /// <exception cref="RedisException">A write failed or its outcome is unknown. The script must not run again.</exception>
    public async ValueTask<bool> TryCommitAsync()
    {
        // A move writes its target first, so that a failure between the two keys loses nothing.
        StagedKey[] writes = [.. _keys.Values.Where(static staged => staged.NeedsWrite).OrderBy(static staged => staged.FirstWrite)];
        if (
            target is NodeStore node
            && writes.FirstOrDefault(staged => staged.Entry.Value?.ToBytes().Length > node.MaximumValueBytes) is { } tooLong
        )
        {
            throw RedisValue.TooLong(tooLong.Entry.Value!.TypeName);
        }

        // The first write checks its own key.
        var first = writes.FirstOrDefault();
        if (
            _isOutdated
            || (_keys.Count > 1 && !await AreUnchangedAsync(except: first).ConfigureAwait(false))
            || (first is not null && !await TryStoreAsync(first).ConfigureAwait(false))
        )
        {
            return false;
        }

        try
        {
            foreach (var staged in writes.Skip(1))
            {
                if (!await TryStoreAsync(staged).ConfigureAwait(false) && !await TryStoreExpiredAsync(staged).ConfigureAwait(false))
                {
                    await target
                        .UpdateAsync(staged.Key, (staged.Commands ?? throw RepeatableCommands.Conflict).ApplyTo)
                        .ConfigureAwait(false);
                }
            }

            foreach (var staged in _keys.Values.Where(static staged => staged.IsWritten || staged.Entry.Value is not null))
            {
                target.Release(staged.Key, staged.Entry.Value);
            }

            return true;
        }
        catch (Exception exception) when (exception is RedisException or DistCacheUnavailableException or WatchException)
        {
            throw RedisException.Partly(exception);
        }
    }

    private RedisEntry Observe(ReadOnlyMemory<byte> key, bool withValue)
    {
        var staged = Load(key, withValue);
        staged.IsRead |= !staged.IsWritten;
        staged.Commands = null;
        return staged.Entry;
    }

    private StagedKey Load(ReadOnlyMemory<byte> key, bool withValue)
    {
        if (_keys.TryGetValue(key, out var staged) && !(withValue && staged.Entry is { Exists: true, Value: null }))
        {
            return staged;
        }

        var entry = budget.Wait(target.ReadToChangeAsync(key, withValue));
        _keys[key] = staged ??= new StagedKey(key, entry.Version, entry.Remaining.Left);
        _isOutdated |= entry.Version != staged.Version;
        staged.Entry = entry;
        budget.Charge(KeyBytes + (entry.Value?.ToBytes().Length ?? 0));
        return staged;
    }

    private void Write(ReadOnlyMemory<byte> key, RedisValue? value, Lifetime? lifetime)
    {
        var staged = Load(key, withValue: false);
        var held = staged.Entry;
        staged.IsRead |= !staged.IsWritten && value is not null && lifetime is null;
        staged.Lifetime = lifetime ?? (held.Exists ? staged.Lifetime : RemainingTime.Unlimited);
        staged.Entry = Change(held, value, staged.Lifetime, ++_writes);
        staged.FirstWrite ??= _writes;
        staged.Commands = null;

        // A collection that was changed in place has grown by the command's arguments, which are counted already.
        if (value is not null && !ReferenceEquals(value, held.Value))
        {
            budget.Charge(Math.Max(0, value.ToBytes().Length - (held.Value?.ToBytes().Length ?? 0)));
        }
    }

    private async ValueTask<bool> AreUnchangedAsync(StagedKey? except)
    {
        foreach (var batch in _keys.Values.Where(staged => staged.IsRead && staged != except).Chunk(ValidationsAtOnce))
        {
            var reads = batch.Select(staged => target.ReadToChangeAsync(staged.Key, withValue: false).AsTask());
            if ((await Task.WhenAll(reads).ConfigureAwait(false)).Where((entry, i) => entry.Version != batch[i].Version).Any())
            {
                return false;
            }
        }

        return true;
    }

    private ValueTask<bool> TryStoreAsync(StagedKey staged) =>
        target.TryWriteAsync(
            staged.Key,
            !staged.IsRead ? ChangeCondition.Always
                : staged.Version == default ? ChangeCondition.Absent
                : ChangeCondition.Version,
            staged.IsRead ? staged.Version : default,
            staged.Entry.Value,
            staged.Lifetime
        );

    /// <summary>A key that expires during the commit is no conflict. It stays away, unless the script has set a new expiration.</summary>
    private async ValueTask<bool> TryStoreExpiredAsync(StagedKey staged) =>
        staged.MillisecondsLeft <= target.Now - Now
        && (
            staged is { Entry.Value: { } value, Lifetime: { } lifetime }
                ? await target.TryWriteAsync(staged.Key, ChangeCondition.Absent, default, value.Copy(), lifetime).ConfigureAwait(false)
                : !(await target.ReadToChangeAsync(staged.Key, withValue: false).ConfigureAwait(false)).Exists
        );

    private sealed class StagedKey(ReadOnlyMemory<byte> key, EntryVersion version, long? millisecondsLeft)
    {
        public ReadOnlyMemory<byte> Key => key;

        /// <summary>The version in the cluster at the first use.</summary>
        public EntryVersion Version => version;

        /// <summary>How long the stored entry had to live at the first use; null without an expiration.</summary>
        public long? MillisecondsLeft => millisecondsLeft;

        /// <summary>Null if the script has used the key in a way that cannot be repeated.</summary>
        public RepeatableCommands? Commands { get; set; } = new();

        /// <summary>The number of the script's first write to this key.</summary>
        public ulong? FirstWrite { get; set; }

        public RedisEntry Entry
        {
            get;
            set
            {
                ValueBytes = Math.Max(value.Value?.ToBytes().Length ?? 0, ReferenceEquals(value.Value, field.Value) ? ValueBytes : 0);
                field = value;
            }
        }

        /// <summary>The largest size of the present value. A collection that shrinks keeps its buffer.</summary>
        public long ValueBytes { get; private set; }

        /// <summary>The expiration that the script has set; null to keep the stored one.</summary>
        public Lifetime? Lifetime { get; set; }

        /// <summary>The run depends on the stored entry. That is not so if the script began by overwriting the key.</summary>
        public bool IsRead { get; set; }

        public bool IsWritten => FirstWrite is not null;

        public bool NeedsWrite => IsWritten && (Entry.Exists || Version != default);
    }

    private sealed class FrozenTime(long now) : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => DateTimeOffset.FromUnixTimeMilliseconds(now);
    }
}
