using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;

namespace DistCache.Redis.Scripts;

/// <summary>
/// The entries as one run of a script sees them. The clock stands still, the version of each key is recorded at its first use, and writes
/// stay here until the commit. Reads block the script's thread, so no command uses this store from two threads.
/// A move has no budget and no thread to block, and calls <see cref="FetchAsync"/> for its keys first.
/// </summary>
internal sealed class StagingStore(RedisStore target, ScriptBudget? budget) : RedisStore(new FrozenTime(target.Now))
{
    /// <summary>The memory for recording a key.</summary>
    private const int KeyBytes = 448;

    /// <summary>Beyond this size, the commands of further keys are forgotten, so these keys cannot be repeated after a conflict.</summary>
    private const int MaximumRepeatableBytes = 8 << 20;

    private const int ValidationsAtOnce = 64;

    /// <summary>After so many conflicts the whole script runs again, and its caller checks its time limit.</summary>
    private const int MaximumRepetitions = 8;

    private readonly OrderedDictionary<ReadOnlyMemory<byte>, StagedKey> _keys = new(BytesComparer.Instance);
    private ulong _writes;
    private bool _isOutdated;

    /// <inheritdoc/>
    public override CommandMemory Memory => target.Memory;

    public IReadOnlyCollection<ReadOnlyMemory<byte>> Keys => _keys.Keys;

    public bool HasWrites => _writes > 0;

    public Repetition Repetition { get; set; }

    /// <summary>The memory of the running command's arguments.</summary>
    public long CommandBytes { get; set; }

    /// <summary>An earlier run has lost against another client.</summary>
    public bool IsRetry { get; init; }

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

    /// <summary>Reads a key before its first use.</summary>
    public async ValueTask FetchAsync(ReadOnlyMemory<byte> key, bool withValue) =>
        Stage(key, await target.ReadToChangeAsync(key, withValue).ConfigureAwait(false));

    /// <summary>Stores all writes or none, if they share a slot.</summary>
    public async ValueTask<CommitOutcome> CommitTogetherAsync()
    {
        var slots = _keys.Values.Where(static staged => staged.NeedsWrite).Select(static staged => staged.Slot).Distinct().ToList();
        if (_keys.Count == 1 || slots is not [var slot])
        {
            return CommitOutcome.Unsupported;
        }

        var usedBytes = Memory.UsedBytes;
        for (var repetition = 0; repetition < MaximumRepetitions && !_isOutdated; repetition++)
        {
            Memory.Rewind(usedBytes);
            var keys = _keys.Values.Where(staged => staged.Slot == slot && (staged.NeedsWrite || staged.IsRead)).ToList();
            if (!await AreUnchangedAsync(staged => staged.Slot != slot).ConfigureAwait(false))
            {
                break;
            }

            var outcome = await target
                .CommitAsync(keys.ConvertAll(static staged => staged.ToChange()), IsRetry || repetition > 0)
                .ConfigureAwait(false);
            if (outcome == CommitOutcome.Stored)
            {
                ReleaseValues();
            }

            if (outcome != CommitOutcome.Conflict || !await TryRepeatCommandsAsync(keys).ConfigureAwait(false))
            {
                return outcome;
            }
        }

        return CommitOutcome.Conflict;
    }

    /// <summary>Stores the writes. Returns false, with nothing stored, if a key has changed since the script read it.</summary>
    /// <exception cref="RedisException">A write failed or its outcome is unknown. The script must not run again.</exception>
    public async ValueTask<bool> TryCommitAsync() =>
        await CommitTogetherAsync().ConfigureAwait(false) is var outcome and not CommitOutcome.Unsupported
            ? outcome == CommitOutcome.Stored
            : await TryCommitKeyByKeyAsync().ConfigureAwait(false);

    /// <summary>Applies the commands of each changed key to its present entry, so that a slow script can write a hot key.</summary>
    private async ValueTask<bool> TryRepeatCommandsAsync(List<StagedKey> keys)
    {
        if (keys.TrueForAll(static staged => staged.Commands is null))
        {
            return false;
        }

        foreach (var staged in keys)
        {
            var held = await target.ReadToChangeAsync(staged.Key, withValue: staged.Commands is not null).ConfigureAwait(false);
            if (staged.IsRead && held.Version != staged.Version && !staged.TryRepeatOn(held))
            {
                return false;
            }
        }

        return keys.Exists(static staged => staged.NeedsWrite);
    }

    private async ValueTask<bool> TryCommitKeyByKeyAsync()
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
            || (_keys.Count > 1 && !await AreUnchangedAsync(staged => staged != first).ConfigureAwait(false))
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

            ReleaseValues();

            return true;
        }
        catch (Exception exception) when (exception is RedisException or DistCacheUnavailableException or WatchException)
        {
            throw RedisException.Partly(exception);
        }
    }

    private void ReleaseValues()
    {
        foreach (var staged in _keys.Values.Where(static staged => staged.IsWritten || staged.Entry.Value is not null))
        {
            target.Release(staged.Key, staged.Entry.Value);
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

        return Stage(key, budget!.Wait(target.ReadToChangeAsync(key, withValue)));
    }

    private StagedKey Stage(ReadOnlyMemory<byte> key, RedisEntry entry)
    {
        var staged = _keys[key] = _keys.GetValueOrDefault(key) ?? new StagedKey(key, entry.Version, entry.Remaining.Left);
        _isOutdated |= entry.Version != staged.Version;
        staged.Entry = entry;
        budget?.Charge(KeyBytes + (entry.Value?.ToBytes().Length ?? 0));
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
            budget?.Charge(Math.Max(0, value.ToBytes().Length - (held.Value?.ToBytes().Length ?? 0)));
        }
    }

    private async ValueTask<bool> AreUnchangedAsync(Func<StagedKey, bool> isChecked)
    {
        foreach (var batch in _keys.Values.Where(staged => staged.IsRead && isChecked(staged)).Chunk(ValidationsAtOnce))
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

        /// <summary>The version in the cluster on which the writes build.</summary>
        public EntryVersion Version { get; private set; } = version;

        public Slot Slot => Slot.Of(key.Span);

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

        public KeyChange ToChange() => new(key, IsRead ? Version : null, NeedsWrite ? new RedisUpdate(Entry.Value, Lifetime) : null);

        /// <summary>False if the script might have done something else with this entry.</summary>
        public bool TryRepeatOn(RedisEntry held)
        {
            try
            {
                if (!IsWritten || Commands?.ApplyTo(held).Next is not { } update)
                {
                    return false;
                }

                (Version, Lifetime, Entry) = (held.Version, update.Lifetime, Change(held, update.Value, update.Lifetime, version: 1));
                return true;
            }
            catch (RedisException)
            {
                return false;
            }
        }
    }

    private sealed class FrozenTime(long now) : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => DateTimeOffset.FromUnixTimeMilliseconds(now);
    }
}
