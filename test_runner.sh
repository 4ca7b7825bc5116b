#!/usr/bin/env bash
# Tests by what they are about; docs/internals/testing.md lists them all.
set -euo pipefail
cd "$(dirname "$(realpath "$0")")"
case ${1:-} in
  unit) exec ./dev.sh test --lib ;;
  server) exec ./dev.sh test --test quick http:: ;;
  stress) exec ./dev.sh system --test processes -- node::kill:: cluster::faults:: ;;
  performance) exec cargo run --release --locked --bin scribe-loadgen -- embedded ;;
  all) ./dev.sh test && exec ./dev.sh system ;;
  *) echo "usage: ./test_runner.sh unit|server|stress|performance|all" >&2; exit 2 ;;
esac
