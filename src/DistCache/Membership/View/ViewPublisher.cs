using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using DistCache.Diagnostics;
using Microsoft.Extensions.Logging;

namespace DistCache.Membership;

/// <summary>
/// Raises views one after another, in the order in which they were built. If a thread calls <c>Raise</c> while another thread is raising a
/// view, the call returns at once, and the other thread raises the new view as well.
/// </summary>
internal sealed class ViewPublisher(MembershipView initial, ILogger logger)
{
    private readonly ConcurrentQueue<MembershipView> _waiting = [];
    private volatile MembershipView _current = initial;
    private bool _isRaising;

    public event Action<MembershipView>? Changed;

    /// <summary>The latest view. It may not have been raised yet.</summary>
    public MembershipView Current => _current;

    /// <summary>
    /// Must be called by one thread at a time, in the order of the views. A view that equals the previous one is dropped.
    /// </summary>
    public void Enqueue(MembershipView view)
    {
        if (view.Self != _current.Self || !view.Members.SequenceEqual(_current.Members))
        {
            _current = view;
            _waiting.Enqueue(view);
        }
    }

    [SuppressMessage(
        "Design",
        "CA1031:Do not catch general exception types",
        Justification = "An exception of one subscriber must not keep the view from the others, or stop the loop."
    )]
    public void Raise()
    {
        while (!_waiting.IsEmpty && !Interlocked.Exchange(ref _isRaising, true))
        {
            // Another thread may have taken the view since the check.
            var subscribers = _waiting.TryDequeue(out var view) ? Changed : null;
            foreach (var subscriber in Delegate.EnumerateInvocationList(subscribers))
            {
                try
                {
                    subscriber(view!);
                }
                catch (Exception exception)
                {
                    Log.ViewHandlerFailed(logger, exception);
                }
            }

            Interlocked.Exchange(ref _isRaising, false);
        }
    }
}
