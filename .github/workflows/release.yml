name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  DOTNET_NOLOGO: "true"
  DOTNET_CLI_TELEMETRY_OPTOUT: "true"
  # Each job installs this SDK in a folder of its own. That hides the runner's later SDKs, which global.json would prefer.
  SDK_VERSION: 10.0.401

jobs:
  pack:
    name: Pack
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    outputs:
      artifact-id: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The previous release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: ${{ env.SDK_VERSION }}
        env:
          DOTNET_INSTALL_DIR: ${{ runner.temp }}/dotnet
      - run: .ci/release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        id: upload
        with:
          name: packages
          path: packages
          if-no-files-found: error

  test:
    name: All tests
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the earlier releases from their commits.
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
          env "PATH=$PATH" .ci/run --all

  # Only this job can get a key from nuget.org, and it runs no code of the repository.
  publish:
    name: Publish
    needs: [pack, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # The trusted publishing policy on nuget.org names this file and this environment.
    environment: release
    permissions:
      id-token: write
    steps:
      # Another job could replace an artifact under its name, but not under its id.
      - uses: actions/download-artifact@v7
        with:
          artifact-ids: ${{ needs.pack.outputs.artifact-id }}
          path: packages
          merge-multiple: true
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: ${{ env.SDK_VERSION }}
        env:
          DOTNET_INSTALL_DIR: ${{ runner.temp }}/dotnet
      # The key is valid for one hour.
      - uses: NuGet/login@v1
        id: login
        with:
          user: ${{ secrets.NUGET_USER }}
      # A second attempt skips the packages that the first has published. Each package takes its symbols along.
      - run: dotnet nuget push "packages/*.nupkg" --source nuget.org --api-key "$NUGET_API_KEY" --skip-duplicate
        env:
          NUGET_API_KEY: ${{ steps.login.outputs.NUGET_API_KEY }}
