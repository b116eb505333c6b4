using DistCache.Diagnostics;
using DistCache.Protocol;
using Microsoft.Extensions.Logging;

namespace DistCache.Membership;

/// <summary>Logs and counts what <see cref="Swim"/> has decided.</summary>
internal sealed class MembershipLog(ILogger logger)
{
    private string? _lastFailure;

    public void Write(SwimActions actions, NodeName self)
    {
        foreach (var change in actions.Changes)
        {
            Metrics.MemberChanged(change.To);
            Write(change, self);
        }

        foreach (var rejection in actions.Rejections)
        {
            Metrics.RecordRefused(rejection.ToString());
            if (rejection == RecordRejection.TableFull)
            {
                Log.TooManyMembers(logger, SwimTiming.MaximumMembers);
            }
        }

        foreach (var problem in actions.AddressProblems)
        {
            Write(problem, self);
        }

        if (actions.NameLostTo is { } winner)
        {
            Log.NameLost(logger, self, winner);
        }
    }

    public void Moved(MemberRecord self) => Log.AddressFound(logger, self.Address, self.Identity);

    /// <summary>Logs repeated identical failures once, because each tick may fail in the same way.</summary>
    public void LoopFailed(Exception exception)
    {
        var failure = $"{exception.GetType()}: {exception.Message}";
        if (Interlocked.Exchange(ref _lastFailure, failure) != failure)
        {
            Log.MembershipFailed(logger, exception);
        }
    }

    private void Write(AddressProblem problem, NodeName self)
    {
        if (problem.Sharer is { } sharer)
        {
            Log.AddressShared(logger, problem.Member, sharer, problem.Address);
        }
        else if (problem.Member == self)
        {
            Log.SelfUnreachable(logger, problem.Address);
        }
        else
        {
            Log.MemberUnreachable(logger, problem.Member, problem.Address);
        }
    }

    private void Write(MemberChange change, NodeName self)
    {
        var from = change.From?.ToString() ?? "unknown";
        if (change.Member.Name == self)
        {
            Log.SelfChanged(logger, change.Member, change.To, change.Why);
        }
        else if (change.To is MemberState.Suspect or MemberState.Dead)
        {
            Log.MemberFailing(logger, change.Member, from, change.To, change.Why);
        }
        else
        {
            Log.MemberChanged(logger, change.Member, from, change.To, change.Why);
        }
    }
}
