name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

# make kube-test is missing, because it needs cgroup v1, and hosted runners have only cgroup v2.
jobs:
  suites:
    strategy:
      fail-fast: false
      matrix:
        command:
          - e2e PART=1/6
          - e2e PART=2/6
          - e2e PART=3/6
          - e2e PART=4/6
          - e2e PART=5/6
          - e2e PART=6/6
          - nightly PART=1/4
          - nightly PART=2/4
          - nightly PART=3/4
          - nightly PART=4/4
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps: &steps
      - uses: actions/checkout@v6
        with:
          # The release tests extract earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache-with: tools/prometheus/go.mod
      # Most servers and runtimes come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: make ${{ matrix.command }} </dev/null
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: broker-logs-${{ github.job }}-${{ strategy.job-index }}
          path: .tools/failed-runs
          include-hidden-files: true
          if-no-files-found: ignore

  newest-frameworks:
    strategy:
      fail-fast: false
      matrix:
        command:
          - adapter-ai-sdk-newest
          - adapter-langchain-newest
          - adapter-openai-agents-newest
          - adapter-pydantic-ai-newest
    runs-on: ubuntu-24.04
    # A framework's new release can fail these jobs without a change in this repository.
    continue-on-error: true
    timeout-minutes: 60
    steps: *steps
