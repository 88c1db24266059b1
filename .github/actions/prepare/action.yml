name: Prepare
description: Adds the programs that the scripts in .ci expect of a Debian 12 with Rust. The scripts install everything else.
inputs:
  cache:
    description: Whether to keep the crates, their builds for the tests and the lints, and the installed tools between runs
    default: "false"
runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - id: tools
      shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        .ci/install python3-pip python3-venv
        echo "rust=$(rustc --version | cut -d' ' -f2)" >>"$GITHUB_OUTPUT"
    - if: inputs.cache == 'true'
      uses: actions/cache@v6
      with:
        # The image of Rust has Cargo's home in /usr/local/cargo.
        path: |
          /usr/local/cargo/registry/cache
          /usr/local/cargo/registry/index
          ~/.cache/newest-peers
          ~/.cache/rekindle
          target/debug/build
          target/lint/debug/build
          target/lint-page
          target/tmp/ecosystem-*
        # No older cache is taken in its place: Cargo deletes no old builds, so the cache would only grow.
        key: tests-${{ runner.arch }}-${{ steps.tools.outputs.rust }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml', '.ci/peers', '.ci/lint') }}
