# docs/internals/releasing.md lists the variables and secrets.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

concurrency: release-${{ github.ref }}

env:
  IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
  CHART_REPOSITORY: ${{ vars.CHART_REPOSITORY }}
  NPM_REGISTRY_URL: ${{ vars.NPM_REGISTRY_URL }}
  PYPI_UPLOAD_URL: ${{ vars.PYPI_UPLOAD_URL }}
  OCI_USERNAME: ${{ vars.OCI_USERNAME }}
  SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - &checkout
        uses: actions/checkout@v6
        with:
          persist-credentials: false
      - &setup-node
        uses: actions/setup-node@v6
        with:
          node-version: 24
          # Published files must not depend on a cache that other workflows write.
          package-manager-cache: false
      - run: node tools/publish/main.ts check "$GITHUB_REF_NAME"
        env:
          # The check only needs to know whether a secret is set.
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD && 'set' }}
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN && 'set' }}

  test:
    needs: check
    uses: ./.github/workflows/ci.yml

  build-image:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - *checkout
      - uses: docker/setup-qemu-action@v4
        with:
          platforms: arm64
          cache-image: false
      - uses: docker/setup-buildx-action@v4
        with:
          cache-binary: false
      - run: tools/publish/build-image.sh image.tar
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: image.tar
          if-no-files-found: error
          overwrite: true

  build-packages:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - *checkout
      - *setup-node
      - &setup-python
        uses: actions/setup-python@v6
        with:
          # The wheel's stubs must support the oldest gRPC in pyproject.toml.
          python-version: '3.11'
      - name: Name the repository in the npm packages, as trusted publishing requires
        run: |
          for package in . packages/client; do
            npm pkg set --prefix "$package" repository.type=git repository.url="git+$SOURCE_URL.git"
          done
      - run: make packages
      - run: tools/publish/build-chart.sh chart
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: |
            *.tgz
            *.whl
            chart/*.tgz
          if-no-files-found: error
          overwrite: true

  # Each of the following jobs uploads one file, so "Re-run failed jobs" uploads only what is missing.
  # The image is first: the chart refers to it, and npm and Python packages can't be replaced.
  publish-image:
    needs: [test, build-image, build-packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - *checkout
      - uses: actions/download-artifact@v8
        with:
          name: image
      - run: tools/publish/upload.sh image image.tar
        env:
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD }}

  publish-chart:
    needs: publish-image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - *checkout
      - &download-packages
        uses: actions/download-artifact@v8
        with:
          name: packages
      - run: tools/publish/upload.sh chart chart/*.tgz
        env:
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD }}

  publish-npm:
    needs: publish-image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
      id-token: write # for trusted publishing
    strategy:
      fail-fast: false
      matrix:
        package: [agenthub, agenthub-client]
    steps:
      - *checkout
      - *setup-node
      - *download-packages
      - run: tools/publish/upload.sh npm "$PACKAGE-${GITHUB_REF_NAME#v}.tgz"
        env:
          PACKAGE: ${{ matrix.package }}
          # Only for a registry without trusted publishing.
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
      - if: failure()
        run: echo '::notice::A maintainer must upload the first version of an npm package. See docs/internals/releasing.md.'

  publish-python:
    needs: publish-image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    strategy:
      fail-fast: false
      matrix:
        package: [agenthub_broker_server, agenthub_broker_client]
    steps:
      - *checkout
      - *setup-python
      - *download-packages
      - run: pip install --requirement tools/publish/requirements.txt
      - run: tools/publish/upload.sh wheel "$PACKAGE-${GITHUB_REF_NAME#v}-py3-none-any.whl"
        env:
          PACKAGE: ${{ matrix.package }}
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN }}
