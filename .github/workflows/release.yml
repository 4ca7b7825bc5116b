name: Release

on:
  push:
    tags: ['[0-9]*', 'v[0-9]*']

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The programs need at least this distribution's C library.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          # The oldest major version that the JavaScript client supports.
          node-version: 20
      - run: apt-get update && apt-get install --yes gh lintian python3-venv
      - run: git config --global --add safe.directory "$PWD"
      - run: CHECK_ALL=1 scripts/release --check
      - run: gh release create "$GITHUB_REF_NAME" target/dist/* --draft --notes 'See CHANGELOG.md.'
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
