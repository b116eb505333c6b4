using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using DistCache.Diagnostics;
using DistCache.Guarding;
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
    private volatile bool _isRepeatDue;
    private MembershipView? _raised;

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
        for (var repeats = _isRepeatDue; (repeats || !_waiting.IsEmpty) && !Interlocked.Exchange(ref _isRaising, true); repeats = false)
        {
            // Another thread may have taken the view since the check.
            var subscribers = _waiting.TryDequeue(out var next) || _isRepeatDue ? Changed : null;
            var view = _raised = next ?? _raised;
            _isRepeatDue = false;
            foreach (var subscriber in Delegate.EnumerateInvocationList(subscribers))
            {
                try
                {
                    subscriber(view!);
                }
                catch (OutOfMemoryException exception)
                {
                    // The next view may be a long time away, and the routing must not stay behind until then.
                    FailureLog.Shared.Report(nameof(ViewPublisher), exception);
                    _isRepeatDue = true;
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
