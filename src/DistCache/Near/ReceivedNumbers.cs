namespace DistCache.Near;

/// <summary>Which of a sender's numbered messages have arrived. They may overtake each other, and arrive twice. Not thread-safe.</summary>
internal sealed class ReceivedNumbers
{
    /// <summary>So many messages that count as lost are still taken if they arrive after all, as large ones may.</summary>
    private const int MaximumLate = 1_024;

    /// <summary>The numbers above <see cref="UpTo"/> that have arrived.</summary>
    private readonly HashSet<long> _early = [];

    /// <summary>The numbers up to <see cref="UpTo"/> that have not.</summary>
    private readonly HashSet<long> _late = [];

    /// <summary>Up to here each message has arrived, or counts as lost.</summary>
    public long UpTo { get; private set; }

    /// <summary>A message has arrived. False if it has before.</summary>
    public bool Add(long number)
    {
        if (number <= UpTo)
        {
            return _late.Remove(number);
        }

        if (number > UpTo + 1)
        {
            return _early.Add(number);
        }

        Advance(number);
        return true;
    }

    /// <summary>All messages up to this one have had the time to arrive. True if one has not, which counts as lost from now on.</summary>
    public bool Settle(long last)
    {
        if (last <= UpTo)
        {
            return false;
        }

        for (var number = last; number > Math.Max(UpTo, last - MaximumLate); number--)
        {
            if (!_early.Contains(number))
            {
                _late.Add(number);
            }
        }

        _early.RemoveWhere(number => number <= last);
        _late.RemoveWhere(number => number <= last - MaximumLate);
        Advance(last);
        return true;
    }

    private void Advance(long number)
    {
        for (UpTo = number; _early.Remove(UpTo + 1); )
        {
            UpTo++;
        }
    }
}
