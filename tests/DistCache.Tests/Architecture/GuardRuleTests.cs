using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.Operations;

namespace DistCache.Tests.Architecture;

/// <summary>Work that no caller awaits starts only in <c>DistCache/Basics/Guarding</c>.</summary>
[Category("Slow")]
[Category("Untimed")]
internal sealed class GuardRuleTests
{
    [Test]
    public void Library_BackgroundWork_GoesThroughTheGuard() => Violations.AssertNone(FindViolations(SourceCode.Library));

    [TestCase("object B() => TimeProvider.System.CreateTimer(_ => { }, null, default, default);")]
    [TestCase("Timer B() => new(_ => { });")]
    [TestCase("void B() => new Thread(B).Start();")]
    [TestCase("void B() => ThreadPool.QueueUserWorkItem(_ => { });")]
    [TestCase("void B(CancellationToken token) => token.Register(() => { });")]
    [TestCase("CancellationTokenSource _limit = new(5);")]
    [TestCase("void B(CancellationTokenSource source) => source.CancelAfter(5);")]
    [TestCase("void B(Task task) => task.GetAwaiter().OnCompleted(() => { });")]
    [TestCase("void B() => ExecutionContext.SuppressFlow();")]
    [TestCase("async void B() { }")]
    [TestCase("Action B() => async () => { };")]
    [TestCase("void B() { _ = Task.Delay(1); }")]
    [TestCase("void B(Stream stream) { stream?.FlushAsync(); }")]
    [TestCase("Action B() => () => Task.Delay(1);")]
    public void FindViolations_AnotherWay_IsReported(string member) =>
        Assert.That(FindViolations(new SourceCode([("DistCache.SignalR/A.cs", $"class A {{ {member} }}")])), Is.Not.Empty);

    private static IEnumerable<string> FindViolations(SourceCode code) =>
        from file in code.Files
        where !file.FilePath.StartsWith("DistCache/Basics/Guarding/", StringComparison.Ordinal)
        let model = code.Compilation.GetSemanticModel(file)
        from node in file.GetRoot().DescendantNodes(static node => !SourceCode.IsExecutable(node))
        from found in SourceCode.IsExecutable(node)
            ? model.GetOperation(node).DescendantsAndSelf().Select(static operation => (operation.Syntax, Remedy: RemedyFor(operation)))
            : [(node, node.IsKind(SyntaxKind.MethodDeclaration) ? RemedyFor((IMethodSymbol)model.GetDeclaredSymbol(node)!) : null)]
        where found.Remedy is not null
        select $"{SourceCode.PlaceOf(found.Syntax.GetLocation())}: unguarded background work. Remedy: use {found.Remedy}.";

    private static string? RemedyFor(IOperation operation) =>
        operation switch
        {
            IInvocationOperation { TargetMethod.Name: "CancelAfter", Instance.Type.Name: not "TimeLimit" } => "TimeLimit",
            IInvocationOperation call => RemedyForUse(call.TargetMethod),
            IMethodReferenceOperation reference => RemedyForUse(reference.Method),
            IObjectCreationOperation { Constructor: { } constructor } => RemedyForUse(constructor),
            IAnonymousFunctionOperation function => RemedyFor(function.Symbol),
            ILocalFunctionOperation function => RemedyFor(function.Symbol),
            ISimpleAssignmentOperation { Target: IDiscardOperation } discard => RemedyForDropped(discard.Value),
            IExpressionStatementOperation { Operation: IInvocationOperation or IConditionalAccessOperation } statement => RemedyForDropped(
                statement.Operation
            ),
            _ => null,
        };

    private static string? RemedyFor(IMethodSymbol declared) =>
        declared is { IsAsync: true, ReturnsVoid: true } ? "a Task and Forget" : null;

    private static string? RemedyForUse(IMethodSymbol method) =>
        (method.ContainingType.Name, method.Name) switch
        {
            ("Timer", ".ctor") => "CreateGuardedTimer",
            (_, "CreateTimer") when method.IsVirtual || method.IsOverride => "CreateGuardedTimer",
            ("Thread", ".ctor") => "Guard.StartThread",
            ("ExecutionContext", "SuppressFlow") => "Guard.DetachFromCaller",
            ("ThreadPool", var name)
                when name.Contains("Queue", StringComparison.Ordinal) || name.Contains("Register", StringComparison.Ordinal) =>
                "Guard.Queue or GuardedJob",
            ("CancellationToken", "Register" or "UnsafeRegister") => "OnCancel",
            ("CancellationTokenSource", ".ctor") when method.Parameters.Length > 0 => "TimeLimit",
            (var type, "OnCompleted" or "UnsafeOnCompleted") when type.EndsWith("Awaiter", StringComparison.Ordinal) => "await",
            _ => null,
        };

    private static string? RemedyForDropped(IOperation value) =>
        value.Type?.Name is "Task" or "ValueTask" or "ConfiguredTaskAwaitable" or "ConfiguredValueTaskAwaitable" && !ReportsItself(value)
            ? "Forget"
            : null;

    private static bool ReportsItself(IOperation value) =>
        value is IInvocationOperation call
        && call.TargetMethod.GetAttributes()
            .Any(static attribute =>
                attribute.ConstructorArguments is [{ Kind: TypedConstantKind.Type, Value: ITypeSymbol { Name: "ForgottenTaskBuilder" } }]
            );
}
