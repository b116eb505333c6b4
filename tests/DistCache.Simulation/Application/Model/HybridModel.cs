namespace DistCache.Simulation.Application.Model;

/// <summary>
/// The reference model of <c>HybridCache</c>. Where the guide allows several behaviours, a key may be in several states. Each observed call
/// removes the states that cannot explain it.
/// </summary>
internal sealed class HybridModel(Setup setup)
{
    private readonly KeyState[][] _states = [.. Enumerable.Repeat<KeyState[]>([KeyState.Empty], Setup.Keys)];
    private readonly Build[] _builds = new Build[Setup.MaximumNodes];
    private readonly List<Call> _tagRemovals = [];

    /// <summary>Applies a call. Returns why the guide forbids its outcomes; null if it allows them.</summary>
    /// <param name="call">The call.</param>
    /// <param name="now">The second in which the call has run.</param>
    /// <param name="seen">The outcome for each key of the call.</param>
    public string? Apply(Call call, int now, Outcome[] seen)
    {
        if (call.Verb == Verb.Deploy)
        {
            _builds[call.Node] = call.Build;
            for (var key = 0; key < Setup.Keys; key++)
            {
                _states[key] = [.. _states[key].Select(state => state.With(call.Node, null)).Distinct()];
            }
        }

        if (call.Verb == Verb.RemoveTags)
        {
            _tagRemovals.Add(call);
        }

        var isExplained = false;
        foreach (var (key, outcome) in call.Keys().Zip(seen))
        {
            var rules = new CallRules(setup, call, key, _builds[call.Node], now, IsInvalidated);
            var allowed = _states[key].SelectMany(rules.Steps).ToArray();
            isExplained |= allowed.Any(step => step.Outcome == outcome);

            // One key ends a whole batch. The results of the others are hidden then, and they may not have been loaded.
            var isHidden = (call.Verb, outcome.Answer) is (Verb.GetMany, Answer.Failed or Answer.Cancelled);
            KeyState[] next =
            [
                .. allowed
                    .Where(step => isHidden ? step.Outcome.HasRunFactory == outcome.HasRunFactory : step.Outcome == outcome)
                    .Select(static step => step.State)
                    .Concat(isHidden && !outcome.HasRunFactory ? _states[key].SelectMany(rules.Looks) : [])
                    .Distinct(),
            ];
            if (next.Length == 0)
            {
                return $"Key {key}: {outcome}.\nAllowed: {string.Join(", ", allowed.Select(static step => step.Outcome).Distinct())}.";
            }

            _states[key] = next;
        }

        return isExplained || (seen[0].Answer, call.Cancellation) is (Answer.Cancelled, Cancellation.InFactory)
            ? null
            : $"No key explains {seen[0]}.";
    }

    private bool IsInvalidated(int madeBy, Tags tags) =>
        _tagRemovals.Exists(removal => removal.Number > madeBy && (removal.Tags & (tags | Tags.Everything)) != 0);
}
