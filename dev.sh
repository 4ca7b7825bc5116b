#!/usr/bin/env bash
# What one does all day, by short names. scripts/verify checks everything.
set -euo pipefail
cd "$(dirname "$(realpath "$0")")"

# Release binaries that are rebuilt incrementally, to profile a change. The dependencies are those of `cargo build --release`.
# Small code generation units cost some speed, so published figures come from the plain build.
release() {
  local package settings=(--config profile.release.incremental=true)
  for package in scribe-ledger{,-proof,-base,-store,-client,-input,-engine,-server,-cli} scribe-verify loadgen; do
    settings+=(--config "profile.release.package.$package.codegen-units=256")
  done
  exec cargo build --release --locked "${settings[@]}" "$@"
}

case ${1:-} in
  build) exec cargo build --workspace --locked "${@:2}" ;;
  release) release "${@:2}" ;;
  test) CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-1} exec cargo test --locked "${@:2}" ;;
  fmt) exec cargo fmt --all ;;
  clippy) exec cargo clippy --workspace --all-targets --locked -- -D warnings ;;
  *) echo "usage: ./dev.sh build|release|test|fmt|clippy" >&2; exit 2 ;;
esac
