using System.Globalization;
using System.Reflection;

namespace DistCache.ClusterTests.Classes;

/// <summary>What became of a stored object.</summary>
/// <param name="Failure">The exception of the write or the read.</param>
/// <param name="Changed">The paths of the fields that differ from the original's.</param>
internal sealed record Copy(Exception? Failure, string[] Changed)
{
    public bool IsUnchanged => Failure is null && Changed.Length == 0;

    /// <summary>The writer would have stored the same bytes for the copy, so no reader can tell the copy from the original.</summary>
    public bool HasSameBytes { get; init; }

    public bool IsAsGoodAs(Copy other) =>
        IsUnchanged || other.Failure is not null || (Failure is null && !Changed.Except(other.Changed).Any());

    public override string ToString() =>
        Failure is not null ? $"throws {Failure.GetType().Name}"
        : IsUnchanged ? "unchanged"
        : $"changes {string.Join(", ", Changed)}";
}

/// <summary>Writes and reads the object of one compiled case.</summary>
/// <param name="one">The case.</param>
/// <param name="make">Its method <c>Stored.Make</c>.</param>
internal sealed class Trial(ClassCase one, MethodInfo make)
{
    private const int WriterTime = 50;
    private const int LaterTime = 150;

    private static readonly CultureInfo OtherCulture = new("") { NumberFormat = { NumberDecimalSeparator = "," } };

    public ClassCase Case => one;

    /// <summary>No bytes if a getter throws.</summary>
    public byte[] Write(Contestant writer) => TryWrite(writer, Make(), out var bytes) is null ? bytes : [];

    public Copy Run(Contestant writer, Contestant reader)
    {
        var original = Make();
        if (TryWrite(writer, original, out var bytes) is { } failure)
        {
            return new(failure, []);
        }

        try
        {
            var copy = In(one.IsReadElsewhere, () => Call(reader, nameof(Contestant.Read), bytes));
            var (expected, actual) = In(one.IsReadElsewhere, () => (FieldValues.Of(original), FieldValues.Of(copy)));
            string[] changed = [.. expected.Keys.Where(path => actual.TryGetValue(path, out var value) && value != expected[path])];
            return new(null, changed) { HasSameBytes = TryWrite(writer, copy, out var again) is null && again.SequenceEqual(bytes) };
        }
        catch (Exception exception)
        {
            return new(exception, []);
        }
    }

    private object? Make() => In(isElsewhere: false, () => make.Invoke(null, null));

    private InvalidOperationException? TryWrite(Contestant writer, object? value, out byte[] bytes)
    {
        try
        {
            bytes = (byte[])In(isElsewhere: false, () => Call(writer, nameof(Contestant.Write), value))!;
            return null;
        }
        catch (InvalidOperationException exception)
        {
            bytes = [];
            return exception;
        }
    }

    private object? Call(Contestant contestant, string method, object? argument) =>
        typeof(Contestant)
            .GetMethod(method)!
            .MakeGenericMethod(make.ReturnType)
            .Invoke(contestant, BindingFlags.DoNotWrapExceptions, null, [argument, one.Options], null);

    private T In<T>(bool isElsewhere, Func<T> work)
    {
        var culture = CultureInfo.CurrentCulture;
        make.Module.GetType("Clock")!.GetProperty("Now")!.SetValue(null, isElsewhere ? LaterTime : WriterTime);
        CultureInfo.CurrentCulture = isElsewhere ? OtherCulture : CultureInfo.InvariantCulture;
        try
        {
            return work();
        }
        finally
        {
            CultureInfo.CurrentCulture = culture;
        }
    }
}
