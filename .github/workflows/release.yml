name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
# No job here takes a cache, so that nothing of another run gets into a release.
jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      actions: read
    steps:
      - run: |
          passed=$(gh run list --repo "$GITHUB_REPOSITORY" --workflow nightly.yml --commit "$GITHUB_SHA" --status success --json databaseId --jq length)
          if ((passed == 0)); then
            echo "No nightly run of $GITHUB_SHA has passed. Run the workflow Nightly on $GITHUB_REF_NAME, and then this job again." >&2
            exit 1
          fi
        env:
          GH_TOKEN: ${{ github.token }}
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The tests make network namespaces, mount file systems, use io_uring and start Docker daemons.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/run
  # Each architecture is built on its own kind of machine, so that the result can be tried there.
  files:
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/release --tag "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: published-files-${{ matrix.arch }}
          path: target/published/rekindle*
          if-no-files-found: error
  image:
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The image's offer of source code refers to this label.
      - run: docker build --tag "rekindle:${GITHUB_REF_NAME#v}" --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - run: .ci/release-image "${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v7
        with:
          name: published-image-${{ matrix.arch }}
          path: target/published/rekindle*
          if-no-files-found: error
  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .ci/release-chart "${GITHUB_REF_NAME#v}" "ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v7
        with:
          name: published-chart
          path: target/published/rekindle*
          if-no-files-found: error
  # Only this job may write to the repository, and it runs none of the repository's code.
  draft:
    needs: [nightly, test, files, image, chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: published-*
          merge-multiple: true
      - run: sha256sum -- rekindle* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag ./*
        env:
          GH_TOKEN: ${{ github.token }}
