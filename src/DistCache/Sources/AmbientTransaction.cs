using System.Transactions;

namespace DistCache.Sources;

/// <summary>Finds the transaction of a caller's <see cref="TransactionScope"/>, and runs the application's code inside or outside of it.</summary>
internal static class AmbientTransaction
{
    /// <summary>
    /// The caller's transaction; null if there is none, or if its scope was completed. Call it before the first await: a scope without async
    /// flow belongs to the caller's thread.
    /// </summary>
    public static Transaction? Find() => TryRead(out var current) ? current : null;

    /// <summary>Runs code on another thread, since it may block, with the transaction as the ambient one; with none if it is null.</summary>
    /// <exception cref="TransactionException">The transaction has ended.</exception>
    public static Task<T> RunAsync<T>(Transaction? transaction, Func<ValueTask<T>> call) => Task.Run(async () =>
    {
        using var scope = transaction is null
            ? new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled)
            : new TransactionScope(transaction, TransactionScopeAsyncFlowOption.Enabled);
        try
        {
            return await call().ConfigureAwait(false);
        }
        finally
        {
            // Also after an exception: the caller decides whether its transaction rolls back.
            scope.Complete();
        }
    });

    /// <summary>Runs code without an ambient transaction, and on this thread if that has none.</summary>
    public static ValueTask<T> RunOutsideAsync<T>(Func<ValueTask<T>> call) =>
        TryRead(out var current) && current is null ? call() : new(RunAsync(null, call));

    private static bool TryRead(out Transaction? current)
    {
        try
        {
            current = Transaction.Current;
            return true;
        }
        catch (InvalidOperationException)
        {
            // The caller is between Complete and Dispose of its scope.
            current = null;
            return false;
        }
    }
}
