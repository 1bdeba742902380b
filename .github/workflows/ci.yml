name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

# Together, the jobs run what .ci/run runs.
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache-with: tools/actionlint/go.mod
      - run: make test </dev/null

  test-extended:
    # This runner image includes nginx and Chrome.
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
        with:
          # The release tests extract earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache-with: tools/releases/releases.txt
      # Kubernetes, Helm and SeaweedFS come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: make test-extended </dev/null
