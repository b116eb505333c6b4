using System.Text.Json.Serialization;

namespace DistCache.ClusterTests;

/// <summary>An entity as applications write it, without regard for a cache.</summary>
internal sealed class Customer
{
    private readonly List<Purchase> _purchases = [];

    public Customer(int id, string name, Address address) => (Id, Name, Address) = (id, name, address);

    private Customer() { }

    public int Id { get; private set; }

    public string Name { get; private set; } = "";

    public decimal Balance { get; private set; }

    public Address Address { get; private set; } = null!;

    public IReadOnlyCollection<Purchase> Purchases => _purchases.AsReadOnly();

    [JsonIgnore]
    public string? PasswordHash { get; set; }

    public void Buy(string article, decimal price)
    {
        _purchases.Add(new Purchase(this, article, price));
        Balance -= price;
    }

    /// <summary>All data of the customer.</summary>
    public override string ToString() =>
        $"{Id} {Name} {Balance:F2} {Address} {PasswordHash} [{string.Join(", ", _purchases.Select(purchase => purchase.Describe(this)).Order())}]";
}

internal sealed class Purchase
{
    internal Purchase(Customer customer, string article, decimal price) => (Customer, Article, Price) = (customer, article, price);

    private Purchase() { }

    /// <summary>Given by the database.</summary>
    public long Id { get; private set; }

    public Customer Customer { get; private set; } = null!;

    public string Article { get; private set; } = "";

    public decimal Price { get; private set; }

    public string Describe(Customer owner) => $"{Article} {Price:F2}{(Customer == owner ? "" : " of another object")}";
}

/// <summary>An owned type.</summary>
internal sealed record Address(string Street, string City);
