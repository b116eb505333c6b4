using DistCache.Storage;

namespace DistCache.Tests.Storage;

internal sealed class CappedRoomTests
{
    private const int Budget = 1_000_000;
    private const int EntryBytes = 100;

    [Test]
    public void Floods_OneAfterAnother_CostOthersRoomOnlyFromTheSecondOn()
    {
        var room = new CappedRoom(Budget);

        Assert.That((Flood(room, 1), Flood(room, 2), Flood(room, 3), Flood(room, 1)), Is.EqualTo((100_000, 100_000, 50_000, 0)));
    }

    [Test]
    public void Group_ThatCopiesHaveGrownBeyondItsLimit_CostsOthersNoMore()
    {
        var room = new CappedRoom(Budget);
        room.Count([1], Budget / 4);

        Assert.That((Flood(room, 1), Flood(room, 2)), Is.EqualTo((0, 100_000)));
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

    [Test]
    public void SmallGroup_BesideManyFloods_StillHasRoom()
    {
        var room = new CappedRoom(Budget);

        Assert.That(Enumerable.Range(1, 30).Select(label => Flood(room, (byte)label)).ToArray(), Has.All.AtLeast(2_000));
    }

    [Test]
    public void Entries_ThatChangeTheirGroup_StopAtTheCeiling()
    {
        var room = new CappedRoom(Budget);
        for (var round = 0; round < 20; round++)
        {
            var bytes = Flood(room, 1);
            room.Count([1], -bytes);
            room.Count([2], bytes);
        }

        Assert.That(room.Bytes, Is.EqualTo(400_000));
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
