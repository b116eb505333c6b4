namespace DistCache.Redis.Scripts;

/// <summary>
/// <c>table.sort</c>: a quicksort around the median of three. It is not stable, so it must make the same comparisons and swaps as
/// Lua 5.1 to leave equal items in the same order.
/// </summary>
internal sealed class TableSort(LuaTable table, LuaValue order)
{
    private readonly Sandbox _sandbox = Sandbox.Current;

    public void Sort(int first, int last)
    {
        while (OrderSamples(first, last))
        {
            // Only the smaller part takes a nested call.
            var pivot = Partition(first, last);
            var (below, above) = ((First: first, Last: pivot - 1), (First: pivot + 1, Last: last));
            (var smaller, (first, last)) = pivot - first < last - pivot ? (below, above) : (above, below);
            Sort(smaller.First, smaller.Last);
        }
    }

    /// <summary>Sorts the first, the middle and the last item. Returns whether there are more.</summary>
    private bool OrderSamples(int first, int last)
    {
        var (count, middle) = (last - first + 1, first + ((last - first) / 2));
        if (count > 1)
        {
            SwapIfDescending(first, last);
        }

        if (count > 2 && !SwapIfDescending(first, middle))
        {
            SwapIfDescending(middle, last);
        }

        return count > 3;
    }

    /// <summary>Returns the final index of the middle item.</summary>
    private int Partition(int first, int last)
    {
        Swap(first + ((last - first) / 2), last - 1);
        var (pivot, left, right) = (table[last - 1], first, last - 1);
        while ((left = Scan(left, 1)) <= (right = Scan(right, -1)))
        {
            Swap(left, right);
        }

        Swap(last - 1, left);
        return left;

        int Scan(int at, int step)
        {
            for (at += step; step > 0 ? IsLess(table[at], pivot) : IsLess(pivot, table[at]); at += step)
            {
                if (at < first || at > last)
                {
                    throw Sandbox.Error("invalid order function for sorting");
                }
            }

            return at;
        }
    }

    private bool SwapIfDescending(int left, int right)
    {
        var isDescending = IsLess(table[right], table[left]);
        if (isDescending)
        {
            Swap(left, right);
        }

        return isDescending;
    }

    private void Swap(int left, int right) => (table[left], table[right]) = (table[right], table[left]);

    private bool IsLess(LuaValue left, LuaValue right)
    {
        _sandbox.Budget.Step();
        return order.IsNil ? Operators.IsLess(left, right) : _sandbox.Stack.CallHolding(order, left, right).ToBoolean();
    }
}
