#!/usr/bin/env bash
# What one does all day, by short names. scripts/verify checks everything.
set -euo pipefail
cd "$(dirname "$(realpath "$0")")"

# Release binaries that are rebuilt incrementally, to profile a change. The dependencies are those of `cargo build --release`.
# Small code generation units cost some speed, so published figures come from the plain build.
release() {
  local package settings=(--config profile.release.incremental=true)
  for package in scribe-ledger{,-types,-proof,-base,-search,-store,-verify,-client,-input,-replication,-engine,-server,-cli} scribe-verify loadgen; do
    settings+=(--config "profile.release.package.$package.codegen-units=256")
  done
  exec cargo build --release --locked "${settings[@]}" "$@"
}

# optimized COMMAND ARGUMENTS...: a cargo command with the settings of the heavy tests.
optimized() {
  CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-1} cargo "$1" --workspace --locked --profile test --config tests/system/optimized.toml "${@:2}"
}

# The programs that the heavy tests start. With an example they get the features that tests select, so nothing is built twice.
programs() { optimized build --bins --example basic_usage; }

# The heavy tests, with the arguments of `cargo test`.
system() {
  programs
  [[ " $* " =~ \ --(test|bench)[\ =] ]] || set -- --test processes --test faults --test loadgen "$@"
  optimized test "$@"
}

case ${1:-} in
  build) exec cargo build --workspace --locked "${@:2}" ;;
  release) release "${@:2}" ;;
  test) CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-1} exec cargo test --locked "${@:2}" ;;
  programs) programs ;;
  system) system "${@:2}" ;;
  fmt) exec cargo fmt --all ;;
  # `--all-targets` would leave out the heavy tests.
  clippy) exec cargo clippy --workspace --lib --bins --examples --benches --test '*' --locked -- -D warnings ;;
  *) echo "usage: ./dev.sh build|release|test|programs|system|fmt|clippy" >&2; exit 2 ;;
esac
