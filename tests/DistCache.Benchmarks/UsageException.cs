namespace DistCache.Benchmarks;

/// <summary>A mistake on the command line. The program prints the message without a stack trace.</summary>
internal sealed class UsageException(string message) : Exception(message);
