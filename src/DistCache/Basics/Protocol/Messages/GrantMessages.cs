using DistCache.Entries;

namespace DistCache.Protocol;

/// <summary>Asks the primary for the right to load a key, in case the read misses. The default asks for nothing.</summary>
/// <param name="Claimant">The <see cref="NodeIdentity.Origin"/> of the asking node.</param>
/// <param name="Number">Unique on that node. It lets the node release a grant of which it has never heard.</param>
/// <param name="Milliseconds">How long the grant lasts at most.</param>
internal readonly record struct GrantAsk(uint Claimant, ulong Number, int Milliseconds);

/// <summary>The right of one node to load an absent key. Only the key's primary knows it.</summary>
/// <param name="Version">
/// Unique, like the version of an entry. A <see cref="CompareAndSetRequest"/> that expects it succeeds while the primary holds the grant.
/// </param>
/// <param name="Ask">The request that has got the grant.</param>
internal sealed record Grant(EntryVersion Version, GrantAsk Ask);

/// <summary>Ends the grant that this ask has got, or may still get. The reply is an <see cref="Ack"/>.</summary>
internal sealed record ReleaseGrantRequest(ReadOnlyMemory<byte> Key, GrantAsk Ask) : PeerRequest
{
    public override PeerChannel Channel => PeerChannel.Data;
}
