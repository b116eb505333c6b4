using DistCache.Protocol;

namespace DistCache.Near;

/// <summary>What must still be true for the answer to a read to be kept as a near copy.</summary>
/// <param name="Holder">See <see cref="ReadRequest.Holder"/>; 0 if the answer is not kept.</param>
/// <param name="Generation">Grows when all near copies from this primary are dropped.</param>
/// <param name="Bucket">The index of the key's bucket in <see cref="NearBuckets"/>.</param>
/// <param name="BucketStamp">Grows when the near copies in the key's bucket are dropped.</param>
/// <param name="AskedAt">The time of the request in Unix milliseconds. The clock may jump before a late answer arrives.</param>
internal readonly record struct NearTicket(uint Holder, uint Generation, int Bucket, uint BucketStamp, long AskedAt);
