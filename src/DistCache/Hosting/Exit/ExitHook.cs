using System.Runtime.Loader;
using DistCache.Guarding;
using DistCache.Locks;

namespace DistCache.Hosting;

/// <summary>
/// Runs an <see cref="ExitSequence"/> when the process exits without stopping its hosts. All nodes of the process share the event handlers
/// and leave together, so none waits to hand its entries to a node that exits too.
/// </summary>
/// <remarks>
/// Exit handlers run in the order of their registration, and those of the application may use the cache. The runtime raises
/// <see cref="AssemblyLoadContext.Unloading"/> just before it reads the handlers, so a handler that is added then runs after all of them.
/// </remarks>
internal static class ExitHook
{
    /// <summary>Shared by all nodes, because the application's work goes on for as long as any of them delays the exit.</summary>
    public static readonly LostLocks LostLocks = new();

    private static readonly Lock Gate = new();
    private static readonly HashSet<NodeExit> Nodes = [];
    private static readonly ExitSequence Sequence = new(new ExitWatch(LostLocks));
    private static volatile bool _hasLastHandler;

    public static void Add(NodeExit node)
    {
        lock (Gate)
        {
            if (Nodes.Add(node) && Nodes.Count == 1)
            {
                AppDomain.CurrentDomain.ProcessExit += Begin;
                AssemblyLoadContext.Default.Unloading += AddLastHandler;
            }
        }
    }

    public static void Remove(NodeExit node)
    {
        lock (Gate)
        {
            if (Nodes.Remove(node) && Nodes.Count == 0)
            {
                AppDomain.CurrentDomain.ProcessExit -= Begin;
                AssemblyLoadContext.Default.Unloading -= AddLastHandler;
            }
        }
    }

    private static void AddLastHandler(AssemblyLoadContext context)
    {
        AppDomain.CurrentDomain.ProcessExit += Finish;
        _hasLastHandler = true;
    }

    private static void Begin(object? sender, EventArgs args)
    {
        Run(Sequence.Begin);
        if (!_hasLastHandler)
        {
            // The first node has started after the runtime raised Unloading.
            Finish(sender, args);
        }
    }

    private static void Finish(object? sender, EventArgs args) => Run(Sequence.Finish);

    private static void Run(Action<NodeExit[]> step)
    {
        NodeExit[] nodes;
        lock (Gate)
        {
            nodes = [.. Nodes];
        }

        // An exception here would change the exit code.
        Guard.TryRun(step, nodes);
    }
}
