using System.Reflection;
using System.Xml.Linq;

namespace DistCache.Tests.Architecture;

/// <summary>An IDE shows what stands in the package's documentation file: all of the public face, and nothing else.</summary>
internal sealed class PackagedDocumentationTests
{
    private const BindingFlags Declared =
        BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.Static | BindingFlags.DeclaredOnly;

    [Test]
    public void Documentation_OfThePackage_HasThePublicMembersOnly()
    {
        var library = typeof(DistCacheOptions).Assembly;
        var publicNames = library
            .GetExportedTypes()
            .SelectMany(static type =>
                type.GetMembers(Declared)
                    .Where(IsVisible)
                    .Select(member => $"{type.FullName}.{member.Name.Replace('.', '#')}")
                    .Append(type.FullName!)
            )
            .ToHashSet();

        var documented = XDocument
            .Load(Path.ChangeExtension(library.Location, ".xml"))
            .Descendants("member")
            .Select(static member => member.Attribute("name")!.Value[2..].Split('(')[0].Split("``")[0])
            .ToArray();

        Assert.That(
            documented.Except(publicNames),
            Is.Empty,
            "Add a folder or type that users cannot see to src/DistCache/PublicDocumentation.xslt; comment a private member of a public type with // instead of ///."
        );
        Assert.That(library.GetExportedTypes().Select(static type => type.FullName), Is.SubsetOf(documented));
    }

    private static bool IsVisible(MemberInfo member) =>
        member switch
        {
            MethodBase method => method.IsPublic || method.IsFamily || method.IsFamilyOrAssembly,
            PropertyInfo property => property.GetAccessors().Length > 0,
            EventInfo declared => declared.GetAddMethod() is not null,
            FieldInfo field => field.IsPublic,
            _ => false,
        };
}
