using DistCache.Entries;
using DistCache.Protocol;
using DistCache.Redis.Protocol;
using DistCache.Redis.Values;
using static DistCache.Redis.Commands.Command;

namespace DistCache.Redis.Commands;

/// <summary>
/// The commands that move or copy data from one key to another. A move writes the target first, so that a crash between its two steps
/// duplicates the data instead of losing it. Moves take turns, so that two workers never move the same item.
/// </summary>
internal static class MoveCommands
{
    private const int RenameAttempts = 3;
    private const int MoveAttempts = 1_000;

    public static readonly Command[] All =
    [
        Writing("rpoplpush", 3, static call => MoveItemAsync(call, fromLeft: false, toLeft: true), lastKey: 2),
        Writing("lmove", 5, static call => MoveItemAsync(call, IsLeft(call, 3), IsLeft(call, 4)), lastKey: 2),
        Writing("smove", 4, static call => InTurnAsync(call, () => MoveMemberAsync(call)), lastKey: 2),
        Writing("rename", 3, static call => InTurnAsync(call, () => RenameAsync(call, replaces: true)), lastKey: 2),
        Writing("renamenx", 3, static call => InTurnAsync(call, () => RenameAsync(call, replaces: false)), lastKey: 2),
        Writing("copy", -3, CopyAsync, lastKey: 2),
    ];

    private static bool IsLeft(CommandCall call, int index) => call.IsFirstOf(index, "LEFT", "RIGHT");

    private static bool HasOneKey(CommandCall call) => BytesComparer.Instance.Equals(call[1], call[2]);

    private static ValueTask<Reply> InTurnAsync(CommandCall call, Func<ValueTask<Reply>> move) =>
        call.Store.RunExclusivelyAsync([call[1], call[2]], move);

    /// <summary>Runs the steps that follow the write of the target. Their failure must not claim that nothing was changed.</summary>
    private static async ValueTask<Reply> FinishAsync(Func<ValueTask<Reply>> steps)
    {
        try
        {
            return await steps().ConfigureAwait(false);
        }
        catch (Exception exception) when (exception is RedisException or DistCacheUnavailableException)
        {
            throw RedisException.Partly(exception);
        }
    }

    private static async ValueTask<Reply> MoveItemAsync(CommandCall call, bool fromLeft, bool toLeft)
    {
        if (HasOneKey(call))
        {
            return await call.ChangeAsync<ListValue>(Rotate).ConfigureAwait(false);
        }

        // Workers that poll an empty list take no lock.
        return (await call.InspectAsync<ListValue>(static list => Reply.Of(!list.IsEmpty)).ConfigureAwait(false)).Number == 1
            ? await InTurnAsync(call, () => PushThenRemoveAsync(call, fromLeft, toLeft)).ConfigureAwait(false)
            : Reply.Null;

        (bool, Reply) Rotate(ListValue list)
        {
            var popped = list.Pop(fromLeft, count: 1);
            list.Push(toLeft, popped);
            return popped is [var item] ? (true, Reply.Of(item)) : (false, Reply.Null);
        }
    }

    private static async ValueTask<Reply> PushThenRemoveAsync(CommandCall call, bool fromLeft, bool toLeft)
    {
        for (var attempt = 0; attempt < MoveAttempts; attempt++)
        {
            var item = await call.InspectAsync<ListValue>(Peek).ConfigureAwait(false);
            if (item.Kind == ReplyKind.Null)
            {
                return item;
            }

            await call.ChangeAsync<ListValue>(list => Push(list, item), key: 2).ConfigureAwait(false);
            if ((await RemoveAsync(key: 1, item, fromLeft).ConfigureAwait(false)).Number == 1)
            {
                return item;
            }

            // Another command has removed the item from the source. Undo the push, wherever the item is in the target by now.
            await RemoveAsync(key: 2, item, toLeft).ConfigureAwait(false);
        }

        throw new RedisException("ERR nothing was moved: other clients took each item first");

        Reply Peek(ListValue list) => list.IsEmpty ? Reply.Null : Reply.Of(list.MemberAt(fromLeft ? 0 : list.Count - 1));

        (bool, Reply) Push(ListValue list, Reply item)
        {
            list.Push(toLeft, item.Bytes);
            return (true, item);
        }

        ValueTask<Reply> RemoveAsync(int key, Reply item, bool isLeft) =>
            FinishAsync(() => call.CountChangesAsync<ListValue>(list => list.RemoveAt(list.Find(item.Bytes, isLeft).Take(1)), key));
    }

    private static async ValueTask<Reply> MoveMemberAsync(CommandCall call)
    {
        var found = await call.InspectAsync<SetValue>(set => set.IsEmpty ? Reply.Null : Reply.Of(set.IndexOf(call[3]) >= 0))
            .ConfigureAwait(false);
        var isFound = found.Number == 1;
        if (found.Kind == ReplyKind.Null || HasOneKey(call))
        {
            return Reply.Of(isFound);
        }

        // Redis checks the type of the target even if the source lacks the member.
        var added = await call.CountChangesAsync<SetValue>(set => isFound ? set.Add([call[3]]) : 0, key: 2).ConfigureAwait(false);
        var removed = isFound ? await RemoveAsync(key: 1).ConfigureAwait(false) : Reply.Zero;
        if (added.Number > removed.Number)
        {
            // Another command has removed the member from the source first.
            await RemoveAsync(key: 2).ConfigureAwait(false);
        }

        return removed;

        ValueTask<Reply> RemoveAsync(int key) => FinishAsync(() => call.CountChangesAsync<SetValue>(set => set.Remove([call[3]]), key));
    }

    private static async ValueTask<Reply> RenameAsync(CommandCall call, bool replaces)
    {
        var source = await call.Store.ReadToChangeAsync(call[1], withValue: true).ConfigureAwait(false);
        if (!source.Exists)
        {
            throw new RedisException("ERR no such key");
        }

        var isRenamed = !HasOneKey(call) && await TryWriteTargetAsync(call, source, replaces).ConfigureAwait(false);
        if (isRenamed)
        {
            await FinishAsync(() => RemoveSourceAsync(call, source)).ConfigureAwait(false);
        }

        return replaces ? Reply.Ok : Reply.Of(isRenamed);
    }

    /// <summary>
    /// Removes the source, and copies it again if other clients have written it since. A source that is written all the time would never
    /// be removed that way, so the last attempt removes it before the copy.
    /// </summary>
    private static async ValueTask<Reply> RemoveSourceAsync(CommandCall call, RedisEntry copied)
    {
        for (var attempt = 1; ; attempt++)
        {
            RedisEntry? newer = null;
            await call
                .Store.UpdateAsync(call[1], held =>
                {
                    newer = held.Exists && held.Version != copied.Version ? held with { Value = held.Value!.Copy() } : null;
                    return (newer is null || attempt == RenameAttempts ? new RedisUpdate(null) : null, Reply.Ok);
                })
                .ConfigureAwait(false);
            if (newer is not null)
            {
                copied = newer.Value;
                await TryWriteTargetAsync(call, copied, replaces: true).ConfigureAwait(false);
            }

            if (newer is null || attempt == RenameAttempts)
            {
                return Reply.Ok;
            }
        }
    }

    /// <summary><c>COPY source target [DB 0] [REPLACE]</c></summary>
    private static async ValueTask<Reply> CopyAsync(CommandCall call)
    {
        var replaces = false;
        for (var i = 3; i < call.Count; i++)
        {
            if (call.IsFirstOf(i, "REPLACE", "DB"))
            {
                replaces = true;
                continue;
            }

            i++;
            var database = i < call.Count ? call.Number(i) : throw RedisException.Syntax;
            if (database != 0)
            {
                throw new RedisException("ERR DB index is out of range");
            }
        }

        var source = HasOneKey(call)
            ? throw new RedisException("ERR source and destination objects are the same")
            : await call.Store.ReadToChangeAsync(call[1], withValue: true).ConfigureAwait(false);
        return Reply.Of(source.Exists && await TryWriteTargetAsync(call, source, replaces).ConfigureAwait(false));
    }

    private static ValueTask<bool> TryWriteTargetAsync(CommandCall call, RedisEntry source, bool replaces)
    {
        // The exact moment is valid only by the clock of the source's primary.
        var view = call.Node.Topology.Current;
        var hasSameClock = view.PrimaryOf(Slot.Of(call[1].Span)) == view.PrimaryOf(Slot.Of(call[2].Span));
        var lifetime = new Lifetime(source.Remaining, hasSameClock ? source.EndsAt : 0);
        return call.Store.TryWriteAsync(
            call[2],
            replaces ? ChangeCondition.Always : ChangeCondition.Absent,
            default,
            source.Value!.Copy(),
            lifetime
        );
    }
}
