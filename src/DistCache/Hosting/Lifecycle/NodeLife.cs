using System.Diagnostics.CodeAnalysis;
using DistCache.Diagnostics;
using DistCache.Engine;

namespace DistCache.Hosting;

/// <summary>
/// Decides when a node starts and stops. It starts with its host or at the first use of its cache, whichever comes first. It stops with the
/// host, or when its last service provider is disposed.
/// <code>
/// Starting → Joined    the host starts, or the cache is used
/// Starting → PortTaken the host starts, or the cache is used, while other processes have all ports
/// PortTaken → Joined   a port is free
/// Starting → HeldBack  the node's links carry no large messages
/// HeldBack → Starting  they do now
/// Starting → Unused    the host starts, but its application uses another cache
/// Unused   → Starting  this cache is used after all
/// Starting → Replaced  the cache is used, but <see cref="NodePlace"/> does not let this node run
/// Replaced → Starting  this node may run after all, and has not run before
/// Joined   → Replaced  a node with other settings takes the place
/// any      → Leaving   the host stops, the last provider is disposed, or the process exits
/// </code>
/// </summary>
[SuppressMessage("Design", "CA1001:Types that own disposable fields should be disposable", Justification = "See NodeShare.")]
internal sealed class NodeLife
{
    private const string StoppedBeforeJoin = "it was stopped before it had joined.";

    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _ending = new();
    private readonly TaskCompletionSource _hasEnded = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Node _node;
    private readonly NodePlace _place;
    private readonly LocalCacheLog _localLog;
    private readonly LifeSteps _steps = new();
    private readonly NodeExit _exit;
    private volatile NodePhase _phase;
    private volatile bool _isCacheMade;
    private bool _isHosted;
    private bool _hasFailed;
    private Task? _leave;
    private volatile bool _isGivenUp;
    private bool _isDisposed;

    public NodeLife(Node node, NodePlace place, IEnumerable<ConfiguredSection> sections, Func<TimeSpan> readShutdownTimeout)
    {
        _exit = node.CreateExit(LeaveAsync, readShutdownTimeout);
        (_node, _place, _localLog, Obstacles) = (node, place, new(node, sections), new(node));
        _phase = node.HasStart ? NodePhase.Starting : NodePhase.Joined;
        CloseGate();
    }

    public NodePhase Phase =>
        _phase is var phase && phase is NodePhase.Starting or NodePhase.PortTaken && Obstacles.TrialProblem is not null
            ? NodePhase.HeldBack
            : phase;

    public StartObstacles Obstacles { get; }

    /// <inheritdoc cref="Node.HasStart"/>
    public bool HasStart => _node.HasStart;

    /// <summary>The application, or a decorator, has resolved this cache.</summary>
    public bool IsCacheMade => _isCacheMade;

    /// <summary>The caches, without counting as their use.</summary>
    public NodeCaches Caches => _node.Caches;

    /// <summary>The node leaves or has left, with its providers or for another node. It never starts again.</summary>
    private bool IsEnding => _phase == NodePhase.Leaving || _isGivenUp;

    /// <summary>Returns the caches and marks them as used, so that the host starts the node.</summary>
    public NodeCaches Use()
    {
        _isCacheMade = true;
        return _node.Caches;
    }

    /// <summary>Called when the host starts but its application uses another cache.</summary>
    public void LeaveUnused()
    {
        lock (_lock)
        {
            if (!_steps.Current.IsCompleted || (_node.HasStart && _phase != NodePhase.Starting))
            {
                return;
            }

            if (_node.HasStart)
            {
                _phase = NodePhase.Unused;
            }

            _localLog.LogUnused();
        }
    }

    /// <summary>
    /// Starts the node with the host. A node with other settings stops first. Completes when the node has joined, has found all ports
    /// in use, or is held back; the application starts in each case. Startup continues if the caller stops waiting.
    /// </summary>
    /// <exception cref="IOException">The port cannot be opened for another reason.</exception>
    public async Task StartWithHostAsync()
    {
        try
        {
            await Obstacles.UnlessHeldBackAsync(UseWithHostAsync()).ConfigureAwait(false);
        }
        catch (IOException exception) when (StartObstacles.IsObstacle(exception))
        {
            // The node retries in the background.
        }
    }

    /// <summary>
    /// Announces that this node leaves, and hands off its entries. Cancels a running start; a node that has not started cannot start any
    /// more. A second caller waits for the first. Otherwise it would go on to stop the node before the drain has begun.
    /// </summary>
    public async Task LeaveAsync(TimeSpan limit, CancellationToken cancellationToken)
    {
        var left = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Task? earlier = null;
        lock (_lock)
        {
            if (IsEnding || !_node.HasStart)
            {
                earlier = _leave ?? Task.CompletedTask;
            }
            else
            {
                _phase = NodePhase.Leaving;
                _leave = left.Task;
            }
        }

        if (earlier is not null)
        {
            await earlier.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return;
        }

        try
        {
            await _ending.CancelAsync().ConfigureAwait(false);
            await LifeSteps.EndOf(_steps.Current).ConfigureAwait(false);
            await _node.LeaveAsync(limit, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            left.SetResult();
        }
    }

    /// <inheritdoc cref="Node.FinishDrainAsync"/>
    public Task FinishDrainAsync(TimeSpan limit, CancellationToken cancellationToken) =>
        _isGivenUp ? Task.CompletedTask : _node.FinishDrainAsync(limit, cancellationToken);

    /// <summary>Waits for running operations, at most for <paramref name="limit"/>, and closes the port.</summary>
    public async Task StopAsync(TimeSpan limit)
    {
        try
        {
            // The node that replaces this node may be stopping this node at the same time.
            await LifeSteps.EndOf(_steps.Current).ConfigureAwait(false);
            await _node.StopAsync(limit).ConfigureAwait(false);
        }
        finally
        {
            ExitHook.Remove(_exit);
            _place.Leave(this);
            _hasEnded.TrySetResult();
        }
    }

    /// <summary>Called when the host's provider or the last provider is disposed.</summary>
    public async Task EndAsync()
    {
        lock (_lock)
        {
            _isDisposed = true;
        }

        _node.Caches.Strict.Close();
        try
        {
            await LeaveAsync(TimeSpan.MaxValue, CancellationToken.None).ConfigureAwait(false);
        }
        finally
        {
            await StopAsync(TimeSpan.MaxValue).ConfigureAwait(false);
        }
    }

    /// <summary>Each call of the cache waits for this until the node has joined. Fails if another node takes the place.</summary>
    private async Task WaitForCacheAsync()
    {
        try
        {
            await Obstacles.UnlessHeldBackAsync(UseAsync()).ConfigureAwait(false);
        }
        catch (NodeEndedException) when (_isGivenUp)
        {
            // The next exception names the successor.
        }

        if (_isGivenUp)
        {
            throw Replaced();
        }
    }

    private Task UseWithHostAsync()
    {
        lock (_lock)
        {
            _isHosted = true;
            return UseAsync();
        }
    }

    /// <summary>Starts the node if necessary.</summary>
    private Task UseAsync()
    {
        lock (_lock)
        {
            if (!_steps.Current.IsCompleted)
            {
                return _steps.Current;
            }

            return _phase switch
            {
                NodePhase.Leaving => Task.FromException(new NodeEndedException(StoppedBeforeJoin)),
                NodePhase.PortTaken => Task.FromException(Obstacles.PortTaken!),
                _ when _isGivenUp || _node.Gate.IsOpen => Task.CompletedTask,
                _ => TakePlaceLocked(),
            };
        }
    }

    private Task TakePlaceLocked()
    {
        if (!_place.TryTake(this, out var replaced))
        {
            if (_phase != NodePhase.Replaced && _place.Runner is not null)
            {
                Log.ProvidersDiffer(_node.Logger);
            }

            _phase = NodePhase.Replaced;
            return Task.FromException(Replaced());
        }

        if (!_node.HasStart)
        {
            _localLog.LogStandalone();
            if (replaced is null && !_place.HasStartActions)
            {
                OpenGate();
                return Task.CompletedTask;
            }
        }

        _phase = NodePhase.Starting;
        return _steps.Begin(() => JoinAsync(replaced));
    }

    private NodeEndedException Replaced() =>
        _place.Runner is { } runner && runner != this
            ? new("a service provider with other settings runs the node of these registrations. Resolve the cache from host.Services.")
            {
                Successor = runner.Use().Distributed,
            }
            : new("the node of these registrations has stopped.");

    private async Task JoinAsync(NodeLife? replaced)
    {
        try
        {
            await (replaced?.GiveUpAsync() ?? Task.CompletedTask).ConfigureAwait(false);

            // A starting node stores the writes of other nodes already.
            AddExitHook();
            await _node.StartAsync(_ending.Token).ConfigureAwait(false);
            _place.RunStartActions(this);
        }
        catch (OperationCanceledException exception) when (_ending.IsCancellationRequested)
        {
            throw new NodeEndedException(StoppedBeforeJoin, exception);
        }
        catch (PortTakenException exception)
        {
            WaitForPort(exception);
            throw;
        }
        catch (Exception exception)
        {
            _place.Leave(this);
            if ((!_isHosted || _phase == NodePhase.PortTaken) && !Interlocked.Exchange(ref _hasFailed, true))
            {
                Log.NodeNotStarted(_node.Logger, exception.Message);
            }

            throw;
        }

        lock (_lock)
        {
            if (!IsEnding)
            {
                OpenGate();
            }
        }
    }

    /// <summary>Lets the application run without the node, and retries until a port is free.</summary>
    private void WaitForPort(PortTakenException exception)
    {
        lock (_lock)
        {
            Obstacles.PortTaken = exception;
            if (IsEnding || _phase == NodePhase.PortTaken)
            {
                return;
            }

            _phase = NodePhase.PortTaken;
        }

        Obstacles.RetryPorts(TryJoinAgain, _ending.Token);
    }

    private Task? TryJoinAgain()
    {
        lock (_lock)
        {
            return IsEnding || _phase != NodePhase.PortTaken ? null
                : _steps.Current.IsCompleted ? _steps.Begin(() => JoinAsync(replaced: null))
                : _steps.Current;
        }
    }

    /// <summary>Called when another node takes the place. This node hands off its entries, and takes no more calls.</summary>
    private Task GiveUpAsync()
    {
        lock (_lock)
        {
            if (IsEnding || _isDisposed)
            {
                // This node is stopping already. Wait for that, because the other node may need the same port.
                return _hasEnded.Task;
            }

            _isGivenUp = true;
            CloseGate();
            var step = _steps.Current;
            return _steps.Begin(async () =>
            {
                await _ending.CancelAsync().ConfigureAwait(false);
                await LifeSteps.EndOf(step).ConfigureAwait(false);
                await _node.LeaveAsync(TimeSpan.MaxValue, CancellationToken.None).ConfigureAwait(false);
                await _node.StopAsync(TimeSpan.MaxValue).ConfigureAwait(false);
                ExitHook.Remove(_exit);
                _node.FreeCapacity();
                _phase = NodePhase.Replaced;
                Log.ProvidersDiffer(_node.Logger);
            });
        }
    }

    private void AddExitHook()
    {
        if (_node.NeedsExitHook)
        {
            ExitHook.Add(_exit);
        }
    }

    private void CloseGate() => _node.Gate.Close(WaitForCacheAsync);

    private void OpenGate()
    {
        AddExitHook();
        _exit.NoteJoined();
        _phase = NodePhase.Joined;
        _node.Gate.Open();
    }
}
