namespace DistCache.Diagnostics;

/// <summary>
/// Every line that the library logs. Ids by topic: 100 hosting, 200 membership, 300 replication, 400 storage, 500 connections between
/// nodes, 600 the cache itself, 700 databases, 800 persistence; DistCache.Redis has 900. Keys and values are never logged. A state change
/// is logged once, by its owner.
/// </summary>
internal static partial class Log;
