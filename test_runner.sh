#!/usr/bin/env bash
# Tests by what they are about; docs/internals/testing.md lists them all.
set -euo pipefail
cd "$(dirname "$(realpath "$0")")"
case ${1:-} in
  unit) exec cargo test --workspace --locked --lib ;;
  server) exec cargo test --workspace --locked --test http ;;
  stress) exec cargo test --workspace --locked --test node --test cluster -- kill:: faults:: ;;
  performance) exec cargo run --release --locked --package loadgen -- embedded ;;
  all) exec cargo test --workspace --locked ;;
  *) echo "usage: ./test_runner.sh unit|server|stress|performance|all" >&2; exit 2 ;;
esac
