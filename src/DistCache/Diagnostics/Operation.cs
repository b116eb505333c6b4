using System.Diagnostics;

namespace DistCache.Diagnostics;

/// <summary>Records one operation of the application until <see cref="Dispose"/>: an activity, a count and a duration.</summary>
internal sealed class Operation : IDisposable
{
    public const string Get = "get";
    public const string Set = "set";
    public const string Remove = "remove";
    public const string Refresh = "refresh";
    public const string TrySet = "try_set";
    public const string TryRemove = "try_remove";
    public const string Increment = "increment";
    public const string Clear = "clear";
    public const string Lock = "lock";
    public const string ExtendLock = "extend_lock";
    public const string Unlock = "unlock";
    public const string RemoveByTag = "remove_by_tag";

    /// <summary>The error type of a read that no owner has answered, where the caller gets no exception.</summary>
    public const string Unanswered = "Unanswered";

    /// <summary>The last operation that ended on this thread. It is used again, so that a recorded hit allocates nothing.</summary>
    [ThreadStatic]
    private static Operation? _spare;

    private string _name = "";
    private string _result = "";
    private CacheUse _use;
    private long _startedAt;
    private bool _isCounted;
    private string? _errorType;
    private Activity? _activity;

    private Operation() { }

    /// <summary>True if a listener for metrics or traces exists. Without one, an operation costs no more than this check.</summary>
    public static bool IsObserved => Metrics.AreOperationsObserved || Tracing.IsListenedTo;

    /// <summary>Dispose of the result once, and do not use it afterwards.</summary>
    public static Operation Begin(string name, CacheUse use)
    {
        var operation = _spare ?? new Operation();
        _spare = null;
        (operation._name, operation._use, operation._result) = (name, use, "failed");
        (operation._isCounted, operation._errorType) = (true, null);
        operation._startedAt = Stopwatch.GetTimestamp();

        // A Redis command carries no trace context, so each one would begin a trace of its own.
        operation._activity = use == CacheUse.RedisPort ? null : Tracing.Begin(name);
        return operation;
    }

    /// <summary>Begins an operation that only traces show, and no metric. Null if there is no listener for traces.</summary>
    public static Operation? BeginTraced(string name)
    {
        var operation = Tracing.IsListenedTo ? Begin(name, CacheUse.Internal) : null;
        operation?._isCounted = false;
        return operation;
    }

    /// <summary>Marks the operation as successful. Otherwise it is recorded as failed.</summary>
    public void Succeeded() => _result = "ok";

    public void Found(bool isHit) => _result = isHit ? "hit" : "miss";

    public void Found(byte[]? value) => Found(value is not null);

    /// <summary>A factory's object was not stored, because the key has been written since the factory started.</summary>
    public void Superseded() => _result = "superseded";

    /// <summary>Names the cause of a failure. The exception's message is left out, because it may contain a key.</summary>
    public void Failed(Exception exception) => Failed(exception.GetType().FullName);

    /// <summary>Names the cause of a failure without an exception. The name must be one of a fixed set.</summary>
    public void Failed(string? errorType) => _errorType = errorType;

    public void Dispose()
    {
        if (_isCounted)
        {
            Metrics.OperationEnded(_name, _result, _use, Stopwatch.GetElapsedTime(_startedAt));
        }

        if (_result == "failed")
        {
            _activity?.SetStatus(ActivityStatusCode.Error).SetTag("error.type", _errorType ?? "_OTHER");
        }

        _activity?.SetTag("distcache.result", _result);
        _activity?.Dispose();
        _activity = null;
        _spare = this;
    }
}
