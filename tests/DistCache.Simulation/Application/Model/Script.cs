using Microsoft.Extensions.Caching.Hybrid;

namespace DistCache.Simulation.Application.Model;

internal enum Verb
{
    Get,
    GetWithContext,
    GetMany,
    TryGet,
    Set,
    Remove,
    RemoveTags,

    /// <summary>The node gets another build of the application, with an empty L1 cache.</summary>
    Deploy,
}

/// <summary>What a factory does, or what <c>SetAsync</c> gets.</summary>
internal enum Load
{
    Object,

    /// <summary>An object with a string that is cut inside an emoji.</summary>
    CutString,
    Lossy,
    Null,
    Empty,

    /// <summary>Returns an object, but takes longer than <c>FactoryTimeout</c>.</summary>
    Slow,
    Unserializable,
    Failure,
    FinalFailure,
    Omission,
    DoNotCache,

    /// <summary>The factory adds <c>DisableDistributedCacheWrite</c> to its context.</summary>
    LocalOnly,
}

internal enum Cancellation
{
    None,
    BeforeCall,
    InFactory,
}

/// <summary>The shapes of the cached class.</summary>
internal enum Build
{
    Plain,
    WithNullableMember,
    WithMandatoryMember,
}

[Flags]
internal enum Tags
{
    None = 0,
    Red = 1,
    Blue = 2,
    Everything = 4,
}

/// <summary>The cluster and its options. Times are in seconds.</summary>
internal sealed record Setup(
    int Nodes,
    bool RefreshAhead,
    int StaleIfError,
    bool HasFactoryTimeout,
    bool SkipLossyResults,
    bool IgnoreFailedWrites
)
{
    public const int MaximumNodes = 3;
    public const int Keys = 3;
    public const double DefaultExpiration = 20.5;
    public const double MaximumWait = 11;
}

/// <summary>One call. Times are in seconds.</summary>
/// <param name="Number">Grows from call to call.</param>
/// <param name="Pause">The time since the previous call.</param>
/// <param name="Node">The calling node.</param>
/// <param name="Verb">The method.</param>
/// <param name="Key">The key. A batch also has the <see cref="FurtherKeys"/> after it.</param>
internal sealed record Call(int Number, int Pause, int Node, Verb Verb, int Key)
{
    public int FurtherKeys { get; init; }

    /// <summary>In a batch, a result applies to the first key, and the others get ordinary objects.</summary>
    public Load Load { get; init; }

    public HybridCacheEntryFlags Flags { get; init; }

    public double? Expiration { get; init; }

    public double? LocalExpiration { get; init; }

    public double? SlidingExpiration { get; init; }

    public Tags Tags { get; init; }

    /// <summary>The tags that the factory adds to its context.</summary>
    public Tags AddedTags { get; init; }

    public Cancellation Cancellation { get; init; }

    public Build Build { get; init; }

    public int[] Keys() => [.. Enumerable.Range(Key, 1 + FurtherKeys).Select(static key => key % Setup.Keys)];

    public Load LoadOf(int key) => key == Key || Load is Load.Failure or Load.Slow ? Load : Load.Object;

    /// <summary>Identifies the object that this call makes for a key: null for null, and 0 for an empty object.</summary>
    public int? IdOf(int key) =>
        LoadOf(key) switch
        {
            Load.Null => null,
            Load.Empty => 0,
            _ => (10 * Number) + key,
        };
}

/// <summary>
/// A setup and its calls. Calls run in the first half of a second, and every duration ends in the second half, so no result depends on
/// how many milliseconds a call takes.
/// </summary>
internal sealed record Script(Setup Setup, Call[] Calls)
{
    /// <summary>Roughly the virtual time of a script, on which its cost depends more than on its calls.</summary>
    private const int Seconds = 150;

    private static readonly Load[] Values = [Load.CutString, Load.Lossy, Load.Null, Load.Empty];
    private static readonly Load[] Results = [.. Values, Load.Slow, Load.Unserializable, Load.Failure, Load.Failure];

    /// <summary>Each seed leaves out some features, so that the others meet more often.</summary>
    public static Script Generate(int seed)
    {
        var random = new Random(seed);
        var setup = new Setup(random.Next(1, Setup.MaximumNodes + 1), Often(0.6), Pick(0, 4, 30), Often(0.5), Often(0.5), Often(0.3));
        var (keys, flags, cancels, oddLoads) = (random.Next(1, Setup.Keys + 1), Pick(0, 0.05, 0.2), Pick(0, 0.1), Pick(0.3, 0.6));
        Verb[] verbs =
        [
            .. Enumerable.Repeat<Verb[]>([Verb.Get, Verb.GetWithContext, Verb.GetMany], 3).SelectMany(static reads => reads),
            .. Enum.GetValues<Verb>().Where(_ => Often(0.6)),
        ];
        var pauses = Pick<int[]>([0, 0, 1, 2], [0, 1, 2, 3, 4], [0, 0, 1, 4, 9]);
        return new(setup, [.. Enumerable.Range(1, (int)(Seconds / (1 + pauses.Average()))).Select(Next)]);

        Call Next(int number)
        {
            var call = new Call(number, Pick(pauses), random.Next(setup.Nodes), Pick(verbs), random.Next(keys));
            call = call with { Cancellation = Often(cancels) ? Pick(Cancellation.BeforeCall, Cancellation.InFactory) : default };
            return call.Verb switch
            {
                Verb.Deploy => call with { Build = Pick(Enum.GetValues<Build>()), Cancellation = default },
                Verb.RemoveTags => call with { Tags = Pick(Tags.Red, Tags.Blue, Tags.Red | Tags.Blue, Tags.Everything) },
                Verb.Remove or Verb.TryGet => call,
                Verb.Set => WithOptions(call, Values),
                Verb.Get => WithOptions(call, Results),
                Verb.GetMany => WithOptions(call, [.. Results, Load.Omission, Load.Omission]) with { FurtherKeys = random.Next(keys) },
                _ => WithOptions(call, [.. Results, Load.DoNotCache, Load.LocalOnly, Load.FinalFailure, Load.FinalFailure]) with
                {
                    AddedTags = Pick(Tags.None, Tags.None, Tags.Blue),
                    SlidingExpiration = Pick<double?>(null, 4.5, 12.5),
                },
            };
        }

        Call WithOptions(Call call, Load[] loads) =>
            call with
            {
                Load = Often(oddLoads) ? Pick(loads) : Load.Object,
                Flags = (HybridCacheEntryFlags)Enumerable.Range(0, 5).Sum(bit => Often(flags) ? 1 << bit : 0),
                Expiration = Often(0.03) ? 0 : Pick<double?>(null, 10.5, 10.5, 30.5),
                LocalExpiration = Often(0.2) ? 3.5 : null,
                Tags = Pick(Tags.None, Tags.Red, Tags.Red, Tags.Blue),
            };

        bool Often(double share) => random.NextDouble() < share;

        T Pick<T>(params T[] choices) => choices[random.Next(choices.Length)];
    }

    /// <summary>The scripts that lack some calls, an option or an argument.</summary>
    public IEnumerable<Script> Simpler()
    {
        for (var count = Calls.Length / 2; count > 0; count /= 2)
        {
            for (var at = 0; at + count < Calls.Length; at += count)
            {
                var next = Calls[at + count] with { Pause = Calls[at..(at + count + 1)].Sum(static call => call.Pause) };
                yield return this with
                {
                    Calls = [.. Calls[..at], next, .. Calls[(at + count + 1)..]],
                };
            }
        }

        Setup[] setups =
        [
            Setup with
            {
                Nodes = Calls.Max(static call => call.Node) + 1,
            },
            Setup with
            {
                RefreshAhead = false,
            },
            Setup with
            {
                StaleIfError = 0,
            },
            Setup with
            {
                HasFactoryTimeout = false,
            },
            Setup with
            {
                SkipLossyResults = false,
            },
            Setup with
            {
                IgnoreFailedWrites = false,
            },
        ];
        foreach (var setup in setups.Except([Setup]))
        {
            yield return this with
            {
                Setup = setup,
            };
        }

        foreach (var (at, call) in Calls.Index().SelectMany(static one => Simpler(one.Item).Select(call => (one.Index, call))))
        {
            yield return this with
            {
                Calls = [.. Calls[..at], call, .. Calls[(at + 1)..]],
            };
        }
    }

    public override string ToString() => string.Join('\n', [Setup.ToString(), .. Calls.Select(Describe)]);

    private static IEnumerable<Call> Simpler(Call call) =>
        new[]
        {
            call with
            {
                Node = 0,
            },
            call with
            {
                Pause = 0,
            },
            call with
            {
                FurtherKeys = 0,
            },
            call with
            {
                Load = default,
            },
            call with
            {
                Flags = call.Flags & (call.Flags - 1),
            },
            call with
            {
                Flags = call.Flags & ~(call.Flags - 1),
            },
            call with
            {
                Expiration = null,
            },
            call with
            {
                LocalExpiration = null,
            },
            call with
            {
                SlidingExpiration = null,
            },
            call with
            {
                Tags = call.Verb == Verb.RemoveTags ? call.Tags : default,
            },
            call with
            {
                AddedTags = default,
            },
            call with
            {
                Cancellation = default,
            },
        }.Except([call]);

    /// <summary>Leaves out the arguments that have their default values.</summary>
    private static string Describe(Call call) =>
        $"#{call.Number} after {call.Pause} s: node {call.Node}, {call.Verb} of key {call.Key}"
        + string.Concat(
            typeof(Call)
                .GetProperties()
                .Where(property =>
                    !Equals(property.GetValue(call), property.GetValue(new Call(call.Number, call.Pause, call.Node, call.Verb, call.Key)))
                )
                .Select(property => $", {property.Name} {property.GetValue(call)}")
        );
}
