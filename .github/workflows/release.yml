name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  DOTNET_NOLOGO: "true"
  DOTNET_CLI_TELEMETRY_OPTOUT: "true"

jobs:
  publish:
    name: Test, pack and publish
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # This environment holds the secret NUGET_API_KEY, and may require a reviewer.
    environment: release
    steps:
      - uses: actions/checkout@v5
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: 10.0.x
        env:
          # A folder of its own hides the runner's later SDKs, which global.json would prefer.
          DOTNET_INSTALL_DIR: ${{ runner.temp }}/dotnet
      - run: .ci/release "$GITHUB_REF_NAME"
      # Only root can make the network namespaces in which tests cut links.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
      # A second attempt skips the packages that the first has published. Each package takes its symbols along.
      - run: dotnet nuget push "packages/*.nupkg" --source nuget.org --api-key "$NUGET_API_KEY" --skip-duplicate
        env:
          NUGET_API_KEY: ${{ secrets.NUGET_API_KEY }}
