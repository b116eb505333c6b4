name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  # The weekly run has the Extended tests too, so that they do not break unnoticed until a release.
  schedule:
    - cron: "17 3 * * 1"

permissions:
  contents: read

# A new push to a pull request ends the run for its previous commit.
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  DOTNET_NOLOGO: "true"
  DOTNET_CLI_TELEMETRY_OPTOUT: "true"
  # Each job installs this SDK in a folder of its own. That hides the runner's later SDKs, which global.json would prefer.
  SDK_VERSION: 10.0.401

jobs:
  all-tiers:
    name: All tiers (Linux)
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the previous release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: ${{ env.SDK_VERSION }}
        env:
          DOTNET_INSTALL_DIR: ${{ runner.temp }}/dotnet
      # Only root can make the network namespaces in which tests cut links. sudo drops all variables that are not named, and resets PATH.
      - run: >-
          sudo --preserve-env=CI,GITHUB_ACTIONS,DOTNET_ROOT,DOTNET_NOLOGO,DOTNET_CLI_TELEMETRY_OPTOUT
          env "PATH=$PATH" .ci/run ${{ github.event_name == 'schedule' && '--all' || '' }}

  quick-tier:
    name: Quick tier and TLS (${{ matrix.os }})
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [windows-2025, macos-15]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: ${{ env.SDK_VERSION }}
        env:
          DOTNET_INSTALL_DIR: ${{ runner.temp }}/dotnet
      - run: dotnet build -c Release
        id: build
      - run: dotnet test -c Release --no-build
      # Each system has its own TLS library and key store. These tests are too slow for the quick tier, and run even if that has failed.
      - name: TLS from the secret
        if: ${{ !cancelled() && steps.build.outcome == 'success' }}
        run: >-
          dotnet test -c Release tests/DistCache.Tests --no-build --filter TestCategory=TlsFromSecret
          -- RunConfiguration.TreatNoTestsAsError=true
