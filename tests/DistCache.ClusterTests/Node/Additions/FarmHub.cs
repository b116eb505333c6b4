using Microsoft.AspNetCore.SignalR;

namespace DistCache.ClusterTests;

/// <summary>The hub of the web nodes. Its clients tell it what to do with other connections.</summary>
internal sealed class FarmHub : Hub
{
    public const string Path = "/hub";

    /// <summary>The client's method that returns a result.</summary>
    public const string Question = "Question";

    /// <summary>The client's method that gets the messages of its groups.</summary>
    public const string News = "News";

    /// <summary>The result of a call, or the type and the message of its exception.</summary>
    public static async Task<string> OutcomeOfAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return $"{await call()}";
        }
        catch (Exception exception)
        {
            return $"{exception.GetType().Name}: {exception.Message}";
        }
    }

    public string Id() => Context.ConnectionId;

    public Task<string> Ask(string connectionId, string question) =>
        OutcomeOfAsync(() => Clients.Client(connectionId).InvokeAsync<string>(Question, question, CancellationToken.None));

    public Task Join(string connectionId, string group) => Groups.AddToGroupAsync(connectionId, group);

    public Task Leave(string connectionId, string group) => Groups.RemoveFromGroupAsync(connectionId, group);

    public Task Tell(string group, string news) => Clients.Group(group).SendAsync(News, news);
}
