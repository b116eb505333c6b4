using System.Buffers;
using System.Text.Json;
using System.Text.Json.Serialization;
using DistCache.Serialization;

namespace DistCache.Tests.Serialization;

/// <summary>Setters that read other members. GeneratedClassTests crosses them with the other kinds of member.</summary>
internal sealed class SetterOrderTests
{
    [Test]
    public void Setter_ThatClampsToAFallback_KeepsItsValue() => Assert.That(Copy(new Room(50) { Booked = 40 }).Booked, Is.EqualTo(40));

    [Test]
    public void Setter_ThatThrowsWithoutALazyList_KeepsItsValue() =>
        Assert.That(Copy(new Wizard { Steps = { "address", "payment" }, Current = 1 }).Current, Is.EqualTo(1));

    [Test]
    public void Setter_ThatRejectsTheStoredValue_StillThrows() =>
        Assert.That(() => Read<Wizard>("""{"Steps":["address"],"Current":1}"""u8.ToArray()), Throws.TypeOf<ArgumentOutOfRangeException>());

    [Test]
    public void Setter_OfAnObjectThatWasLockedLater_RunsOnceBeforeTheLock()
    {
        var copy = Copy(new Draft { Title = "tea" }.Lock());
        Assert.That((copy.Title, copy.IsLocked, copy.CountEdits()), Is.EqualTo(("tea", true, 1)));
    }

    [Test]
    public void Getter_ThatMemoizesAValueOfItsParent_WaitsForTheParent()
    {
        var copy = Read<Line>("""{"Count":2,"Total":6,"Tax":3}"""u8.ToArray());
        copy.Rate = 3;
        Assert.That((copy.Total, copy.Tax), Is.EqualTo((6, 3)));
    }

    [Test]
    public void Getter_ThatNeedsTheCallback_DoesNotBringBackThePublicConstructor()
    {
        var copy = Read<Order>("""{"Id":1,"Gross":2}"""u8.ToArray());
        Assert.That((copy.Gross, copy.CountEvents()), Is.EqualTo((2, 0)));
    }

    private static T Copy<T>(T value) => Read<T>(JsonSerializer.SerializeToUtf8Bytes(value));

    private static T Read<T>(byte[] json) => SerializerTable.Default.Get<T>().Deserialize(new ReadOnlySequence<byte>(json));

    private sealed class Room
    {
        private readonly int? _capacity;

        public Room() { }

        public Room(int capacity) => _capacity = capacity;

        public int Capacity => _capacity ?? 10;

        public int Booked
        {
            get;
            set => field = Math.Min(value, Capacity);
        }
    }

    private sealed class Wizard
    {
        private List<string>? _steps;

        public List<string> Steps => _steps ??= [];

        public int Current
        {
            get;
            set => field = value < Steps.Count ? value : throw new ArgumentOutOfRangeException(nameof(value));
        }
    }

    private sealed class Line
    {
        private int? _total;
        private int? _tax;

        private Line() { }

        [JsonIgnore]
        public int Rate { get; set; }

        public int Count { get; set; }

        public int Total
        {
            get => _total ??= Count * Rate;
            set { }
        }

        public int Tax
        {
            get => _tax ??= Rate;
            set => _tax = null;
        }
    }

    private sealed class Order : IJsonOnDeserialized
    {
        private readonly List<IComparable> _events = [];
        private int _gross;

        public Order(int id)
        {
            Id = id;
            _events.Add("created");
        }

        private Order() { }

        public int Id { get; private set; }

        public int Gross
        {
            get => _gross;
            set => _gross = 0;
        }

        public int CountEvents() => _events.Count;

        public void OnDeserialized() => _gross = 2 * Id;
    }

    private sealed class Draft
    {
        private bool? _isLocked;
        private int _edits;

        public bool IsLocked => _isLocked ?? false;

        public string? Title
        {
            get;
            set => (field, _edits) = IsLocked ? throw new InvalidOperationException() : (value, _edits + 1);
        }

        public int CountEdits() => _edits;

        public Draft Lock()
        {
            _isLocked = true;
            return this;
        }
    }
}
