// An application as users write it. It knows nothing of the tests, and appsettings.json has the settings of its production.
var builder = WebApplication.CreateBuilder(args);
builder.Services.AddDistCache(builder.Configuration.GetSection("DistCache"));
builder.Services.AddHealthChecks().AddDistCache();
builder.Services.AddSession();

var app = builder.Build();
app.UseSession();
app.MapHealthChecks("/health");
app.MapGet("/basket", static (HttpContext context) => context.Session.GetString("basket") ?? "empty");
app.MapPost("/basket/{item}", static async (HttpContext context, string item) =>
{
    context.Session.SetString("basket", item);
    await context.Session.CommitAsync();
});
app.Run();
