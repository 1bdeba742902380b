name: Set up
description: Installs Node, Go and Python, with their caches.

inputs:
  cache-with:
    description: A file that names the Go cache, so that jobs which build different tools keep separate caches.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with:
        node-version: 24
        cache: npm
        cache-dependency-path: '**/package-lock.json'
    - uses: actions/setup-go@v6
      with:
        go-version: '1.26'
        # Some tools require a recent patch release.
        check-latest: true
        cache-dependency-path: |
          **/go.sum
          ${{ inputs.cache-with }}
    - uses: actions/setup-python@v6
      with:
        python-version: '3.11'
        cache: pip
        cache-dependency-path: '**/*requirements*.txt'
