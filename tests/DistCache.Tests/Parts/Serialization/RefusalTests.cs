using System.Buffers;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Serialization;

namespace DistCache.Tests.Serialization;

/// <summary>A class that only the contract can construct is refused if the JSON shows that data would be lost, and only then.</summary>
internal sealed class RefusalTests
{
    private const string LongAgo = """{"StartedAt":"2001-01-01T00:00:00Z","Elapsed":"00:00:01"}""";

    private static readonly JsonSerializerOptions OmitNulls = new() { DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull };
    private static readonly JsonSerializerOptions OmitReadOnly = new() { IgnoreReadOnlyProperties = true };

    [TestCase(TypeArgs = [typeof(SystemTimer)])]
    [TestCase(TypeArgs = [typeof(ProvidedTimer)])]
    [TestCase(TypeArgs = [typeof(DelegatedTimer)])]
    [TestCase(TypeArgs = [typeof(TickTimer)])]
    public void Getter_ThatReadsTheClock_LeavesItsFieldAlone<T>()
        where T : Timer
    {
        var copy = Read<T>(LongAgo);
        Assert.That((copy.StartedAt.Year, copy.Paused()), Is.EqualTo((2001, TimeSpan.Zero)));
    }

    [Test]
    public void Getter_ThatFormatsForAnotherCulture_LeavesItsFieldAlone() =>
        Assert.That(Read<Price>("""{"Amount":1.5,"Label":"1 and 1/2"}""").Label, Is.EqualTo(1.5m.ToString(CultureInfo.CurrentCulture)));

    [Test]
    public void Getter_ThatWouldShowItsUnfilledFieldAfterTimeHasPassed_IsRefused() =>
        Assert.That(() => Read<Offer>("""{"State":"open"}"""), Throws.TypeOf<NotSupportedException>().With.Message.Contain("Offer.State"));

    [Test]
    public void Getter_ThatReadsTheClock_KeepsItsInitializerIfNullsAreOmitted() =>
        Assert.That(Read<Invitation>("""{"State":"open"}""", OmitNulls).State, Is.EqualTo("expired"));

    [Test]
    public void Getter_ThatNeedsAHiddenField_IsRefused() =>
        Assert.That(() => Read<Answer>("""{"Value":7}"""), Throws.TypeOf<NotSupportedException>().With.Message.Contain("Answer.Value"));

    [TestCase("""{"End":"2001-01-31T00:00:00"}""")]
    [TestCase("""{"Total":46.9}""")]
    [TestCase("""{"Code":"A7-1"}""")]
    public void Getter_ThatOnlyCalculatesFromItsField_IsRefused(string json) =>
        Assert.That(() => Read<Subscription>(json), Throws.TypeOf<NotSupportedException>().With.Message.Contain("cannot restore"));

    [Test]
    public void OmittedMember_ThatIsConstantOrMemoized_IsNoLoss()
    {
        var copy = Read<Invoice>("""{"Net":10}""", OmitReadOnly);
        Assert.That((copy.Net, copy.Kind, copy.Rate, copy.Gross), Is.EqualTo((10, "invoice", 1.5m, 15m)));
    }

    [TestCase(TypeArgs = [typeof(Generated)])]
    [TestCase(TypeArgs = [typeof(Flagged)])]
    public void OmittedMember_WithData_IsRefused<T>() =>
        Assert.That(() => Read<T>("{}", OmitReadOnly), Throws.TypeOf<NotSupportedException>());

    private static T Read<T>(string json, JsonSerializerOptions? options = null) =>
        new JsonFormat(options).CreateSerializer<T>().Deserialize(new ReadOnlySequence<byte>(Encoding.UTF8.GetBytes(json)));

    public abstract class Timer
    {
        public DateTime StartedAt { get; private set; }

        public abstract TimeSpan Paused();
    }

    private sealed class SystemTimer : Timer
    {
        private readonly TimeSpan _elapsed = TimeSpan.Zero;

        private SystemTimer() { }

        public TimeSpan Elapsed => _elapsed + (DateTime.UtcNow - StartedAt);

        public override TimeSpan Paused() => _elapsed;
    }

    private sealed class ProvidedTimer : Timer
    {
        private readonly TimeProvider _time = TimeProvider.System;
        private readonly TimeSpan _paused = TimeSpan.Zero;

        private ProvidedTimer() { }

        public TimeSpan Elapsed => Now() - StartedAt - _paused;

        public override TimeSpan Paused() => _paused;

        private DateTimeOffset Now() => _time.GetUtcNow();
    }

    private sealed class DelegatedTimer : Timer
    {
        private static readonly Func<DateTime> Now = static () => DateTime.Today;
        private readonly TimeSpan _elapsed = TimeSpan.Zero;

        private DelegatedTimer() { }

        public TimeSpan Elapsed => StartedAt == default ? _elapsed : Now() - StartedAt;

        public override TimeSpan Paused() => _elapsed;
    }

    private sealed class TickTimer : Timer
    {
        private readonly TimeSpan _elapsed = TimeSpan.Zero;

        private TickTimer() { }

        public TimeSpan Elapsed => _elapsed + Stopwatch.GetElapsedTime(0);

        public override TimeSpan Paused() => _elapsed;
    }

    private sealed class Price
    {
        private readonly string _label = "free";

        private Price() { }

        public decimal Amount { get; private set; }

        public string Label => Amount == 0 ? _label : $"{Amount}";
    }

    private sealed class Offer
    {
        private readonly string _state = "draft";

        private Offer() { }

        public string State => _state == "open" && DateTime.UtcNow.Year > 2001 ? "expired" : _state;
    }

    private sealed class Invitation
    {
        private readonly string? _state = "open";

        private Invitation() { }

        public string? State => _state == "open" && DateTime.UtcNow.Year > 2001 ? "expired" : _state;
    }

    private sealed class Answer
    {
        private readonly List<string> _confirmations = [];
        private readonly int _value = -1;

        private Answer() { }

        public int Value => IsConfirmed() ? _value : 0;

        private bool IsConfirmed() => _confirmations.Any(static one => one.Length > 0);
    }

    private sealed class Subscription
    {
        private readonly DateTime _start = DateTime.MinValue;
        private readonly decimal _total = 1;
        private readonly string _code = "";

        private Subscription() { }

        public DateTime End => _start.AddDays(30);

        public decimal Total => decimal.Round(_total + 4.9m, 2);

        public string Code => $"{_code}-{_code.Length}";
    }

    private sealed class Invoice
    {
        private decimal? _gross;

        private Invoice() { }

        private Invoice(int net) => Net = net;

        public int Net { get; set; }

        public string Kind { get; } = "invoice";

        public decimal Rate { get; } = 1.5m;

        public decimal Gross => _gross ??= Net * Rate;
    }

    private sealed class Generated
    {
        private Generated() { }

        public Guid Id { get; } = Guid.CreateVersion7();
    }

    private sealed class Flagged
    {
        private Flagged() { }

        private Flagged(string error) => IsSuccess = false;

        public bool IsSuccess { get; } = true;
    }
}
