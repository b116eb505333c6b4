using System.Buffers;
using System.Text.Json;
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
