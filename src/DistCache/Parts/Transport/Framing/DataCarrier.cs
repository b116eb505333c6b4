namespace DistCache.Transport;

/// <summary>What carries the data channel. On the wire each is gRPC. The control and bulk channels always use the libraries.</summary>
internal enum DataCarrier
{
    /// <summary>Grpc.Net.Client and Kestrel.</summary>
    Libraries,

    /// <summary>A <see cref="LeanStream"/>, read by a <see cref="SocketPoller"/> where the system has epoll.</summary>
    Lean,

    /// <summary>A <see cref="LeanStream"/> on the asynchronous sockets of .NET, as on Windows and macOS.</summary>
    LeanWithoutPoller,
}
