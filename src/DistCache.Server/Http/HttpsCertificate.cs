using System.Net.Security;
using System.Security.Cryptography;
using DistCache.Guarding;
using DistCache.Server.Output;
using DistCache.Server.Settings;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace DistCache.Server.Http;

/// <summary>
/// The certificate of the HTTP port, which follows its files as the certificates of the other ports do. If the new files cannot be used,
/// the previous certificate stays in use and the problem is logged.
/// </summary>
internal sealed class HttpsCertificate : BackgroundService
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(2);

    private readonly string _path;
    private readonly HttpSettings _settings;
    private readonly ILogger _logger;
    private volatile SslStreamCertificateContext _current;
    private string? _hashOfFiles;
    private string? _problem;

    /// <exception cref="CommandException">The files cannot be used.</exception>
    public HttpsCertificate(string path, HttpSettings settings, ILogger logger)
    {
        (_path, _settings, _logger) = (path, settings, logger);
        _hashOfFiles = HashFiles();
        _current = Certificates.ReadServer(path, settings);
    }

    /// <summary>The certificate for the next handshake.</summary>
    public SslStreamCertificateContext Current => _current;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(Interval);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            // An exception of a background service would stop the server.
            Guard.TryRun(static self => self.Look(), this);
        }
    }

    private void Look()
    {
        try
        {
            if (HashFiles() is var hash && hash != _hashOfFiles)
            {
                Renew();
                _hashOfFiles = hash;
            }

            _problem = null;
        }
        catch (CommandException exception)
        {
            if (Interlocked.Exchange(ref _problem, exception.Message) != exception.Message)
            {
                Log.HttpsCertificateNotRenewed(_logger, exception.Message);
            }
        }
    }

    /// <summary>Null if a file cannot be read. The attempt to load the certificate then gives the reason.</summary>
    private string? HashFiles()
    {
        try
        {
            byte[] key = _settings.KeyPath is { } keyPath ? File.ReadAllBytes(keyPath) : [];
            return Convert.ToHexString(SHA256.HashData([.. File.ReadAllBytes(_path), .. key]));
        }
        catch (Exception exception) when (exception is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return null;
        }
    }

    private void Renew()
    {
        var renewed = Certificates.ReadServer(_path, _settings);
        var (certificate, now) = (renewed.TargetCertificate, DateTime.Now);
        var (from, until) = (certificate.NotBefore.ToUniversalTime(), certificate.NotAfter.ToUniversalTime());
        if (now < certificate.NotBefore || now > certificate.NotAfter)
        {
            throw new CommandException($"{Keys.HttpCertificatePath} \"{_path}\" is valid from {from:u} to {until:u} only. Renew it.");
        }

        _current = renewed;
        Log.HttpsCertificateRenewed(_logger, certificate.Thumbprint, until);
    }
}
