using System.Collections;
using System.Reflection;
using DistCache.Membership;
using DistCache.Protocol;
using DistCache.Routing;

namespace DistCache.Simulation.Deployments;

/// <summary>Walks all objects that one simulated process can reach, without entering the simulation around it.</summary>
internal static class ObjectGraph
{
    private const BindingFlags OwnFields = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    /// <summary>Returns the numbers of the wanted names and addresses, by the field that holds them.</summary>
    public static Dictionary<string, HashSet<int>> FindHolders(IProcess process, Dictionary<object, int> wanted)
    {
        Dictionary<string, HashSet<int>> holders = [];
        var seen = new HashSet<object>(ReferenceEqualityComparer.Instance);
        var open = new Queue<(object? Value, string Holder, bool IsInCollection)>([(process, "", false)]);
        while (open.TryDequeue(out var next))
        {
            var (value, holder, isInCollection) = next;
            if (value is string or PeerAddress && wanted.TryGetValue(value, out var number))
            {
                holders.TryAdd(holder, []);
                holders[holder].Add(number);
            }

            if (value is null || IsBoundary(value) || (value is not ValueType && !seen.Add(value)))
            {
                continue;
            }

            if (value is Array array && !array.GetType().GetElementType()!.IsPrimitive)
            {
                foreach (var element in array)
                {
                    open.Enqueue((element, holder, true));
                }
            }

            for (var type = value.GetType(); type is not null; type = type.BaseType)
            {
                var namesHolder = !isInCollection && IsPartOfNode(type);
                foreach (var field in type.GetFields(OwnFields).Where(static field => !field.FieldType.IsPrimitive))
                {
                    var name = namesHolder ? $"{type.Name}.{field.Name}" : holder;

                    // A handler in a collection leads to a part of the node, whose fields are holders in their own right.
                    open.Enqueue((field.GetValue(value), name, value is not Delegate && (isInCollection || value is ICollection)));
                }
            }
        }

        return holders;
    }

    /// <summary>A view or a snapshot only lists members. The holder is the field that keeps it.</summary>
    private static bool IsPartOfNode(Type type) =>
        type.Assembly == typeof(NodeName).Assembly
        && !type.IsAssignableTo(typeof(IEnumerable))
        && !type.IsValueType
        && type != typeof(MembershipView)
        && type != typeof(RoutingSnapshot);

    private static bool IsBoundary(object value) =>
        value is string or Pointer or MemberInfo or Thread or ExecutionContext
        || (value.GetType().Assembly == typeof(ObjectGraph).Assembly && value is not IProcess);
}
