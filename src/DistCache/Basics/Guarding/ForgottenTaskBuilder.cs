using System.Runtime.CompilerServices;

namespace DistCache.Guarding;

/// <summary>
/// Builds an asynchronous method that reports its own failure and then completes normally, so that its task can be discarded. Unlike
/// <see cref="Guard.Forget"/> it allocates nothing, not even for the failure. Name it in an <see cref="AsyncMethodBuilderAttribute"/>.
/// </summary>
internal struct ForgottenTaskBuilder
{
    private AsyncTaskMethodBuilder _inner;

    public Task Task => _inner.Task;

    public static ForgottenTaskBuilder Create() => default;

    public void Start<TMachine>(ref TMachine machine)
        where TMachine : IAsyncStateMachine => _inner.Start(ref machine);

    public void SetStateMachine(IAsyncStateMachine machine) => _inner.SetStateMachine(machine);

    public void AwaitOnCompleted<TAwaiter, TMachine>(ref TAwaiter awaiter, ref TMachine machine)
        where TAwaiter : INotifyCompletion
        where TMachine : IAsyncStateMachine => _inner.AwaitOnCompleted(ref awaiter, ref machine);

    public void AwaitUnsafeOnCompleted<TAwaiter, TMachine>(ref TAwaiter awaiter, ref TMachine machine)
        where TAwaiter : ICriticalNotifyCompletion
        where TMachine : IAsyncStateMachine => _inner.AwaitUnsafeOnCompleted(ref awaiter, ref machine);

    public void SetResult() => _inner.SetResult();

    public void SetException(Exception exception)
    {
        FailureLog.Shared.ReportUnlessEnded(nameof(Task), exception);
        _inner.SetResult();
    }
}
