using DistCache.Storage;

namespace DistCache.Tests.Storage;

internal sealed class CappedRoomTests
{
    private const int Budget = 1_000_000;
    private const int EntryBytes = 100;

    [Test]
    public void Floods_OneAfterAnother_EachTakeHalfOfWhatIsLeft()
    {
        var room = new CappedRoom(Budget);

        Assert.That((Flood(room, 1), Flood(room, 2), Flood(room, 3), Flood(room, 1)), Is.EqualTo((100_000, 50_000, 25_000, 0)));
    }

    [Test]
    public void Group_ThatCopiesHaveGrownBeyondItsLimit_CostsOthersNoMore()
    {
        var room = new CappedRoom(Budget);
        room.Count([1], Budget / 2);

        Assert.That((Flood(room, 1), Flood(room, 2)), Is.EqualTo((0, 50_000)));
    }

    [Test]
    public void Group_WhoseEntriesHaveLeft_GivesAllItsRoomBack()
    {
        var room = new CappedRoom(Budget);
        room.Count([1], Budget / 2);
        room.Count([1], -Budget / 4);
        room.Count([1], -Budget / 4);

        Assert.That((room.Bytes, Flood(room, 2)), Is.EqualTo((0, 100_000)));
    }

    private static int Flood(CappedRoom room, byte label)
    {
        var bytes = 0;
        for (byte[] value = [label]; room.RoomFor(new(value)) >= EntryBytes; bytes += EntryBytes)
        {
            room.Count(value, EntryBytes);
        }

        return bytes;
    }
}
