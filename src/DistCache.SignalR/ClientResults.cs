using System.Collections.Concurrent;
using DistCache.Guarding;
using Microsoft.AspNetCore.SignalR.Protocol;

namespace DistCache.SignalR;

/// <summary>The invocations that clients of this instance are to answer.</summary>
internal sealed class ClientResults
{
    private readonly ConcurrentDictionary<string, Pending> _pending = new();

    /// <summary>Sends the invocation before it returns, and waits for the client's answer. Null if the connection closes first.</summary>
    /// <exception cref="OperationCanceledException">The caller cancelled.</exception>
    public async Task<CompletionMessage?> InvokeAsync(
        ClientConnection connection,
        string invocationId,
        Type resultType,
        QueuedMessage invocation,
        CancellationToken cancellationToken
    )
    {
        var pending = _pending[invocationId] = new Pending(connection.Id, resultType);
        try
        {
            using var aborted = connection.Context.ConnectionAborted.OnCancel(() => pending.TrySetResult(null));
            using var closed = connection.Closed.OnCancel(() => pending.TrySetResult(null));
            connection.Send(invocation);
            return await pending.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _pending.TryRemove(invocationId, out _);
        }
    }

    public Type? ResultTypeOf(string invocationId) => _pending.GetValueOrDefault(invocationId)?.ResultType;

    /// <exception cref="InvalidOperationException">The invocation was sent to another client.</exception>
    public void Complete(string connectionId, CompletionMessage completion)
    {
        if (completion.InvocationId is null || !_pending.TryGetValue(completion.InvocationId, out var pending))
        {
            return;
        }

        if (pending.ConnectionId != connectionId)
        {
            throw new InvalidOperationException($"The connection '{connectionId}' has answered an invocation of another connection.");
        }

        pending.TrySetResult(completion);
    }

    private sealed class Pending(string connectionId, Type resultType)
        : TaskCompletionSource<CompletionMessage?>(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public string ConnectionId { get; } = connectionId;

        public Type ResultType { get; } = resultType;
    }
}
