name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  verify:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # .ci/prepare installs packages of Debian 12.
      image: rust:1.95-bookworm
      # Tests use io_uring, and make network and mount namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          # The oldest major version that the JavaScript client supports.
          node-version: 20
      - run: apt-get update && apt-get install --yes python3-venv
      - run: rustup component add clippy rustfmt
      - run: git config --global --add safe.directory "$PWD"
      - id: rust
        run: echo "version=$(rustc --version | cut -d ' ' -f 2)" >> "$GITHUB_OUTPUT"
      # .ci/run drops its compiled dependencies when they or the compiler change, so an older cache would not help.
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/scribe-ledger-ci
            /usr/local/cargo/registry
          key: rust-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', 'tests/etcd-clients/rust/Cargo.lock', '.ci/run') }}
      - run: .ci/run
      - name: Keep our own crates, which every run builds again, out of the cache
        run: cargo clean --locked --workspace --target-dir ~/.cache/scribe-ledger-ci/target-*
