# shellcheck shell=bash
# The steps of scripts/verify, and the report of where the time went. They use the scratch directory STEPS.

clock() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# CPU seconds of all commands that have ended, in `cpu`. A subshell would count only its own.
count_cpu() {
  times >"$STEPS/cpu"
  cpu=$(awk -F '[ms ]' 'NR == 2 { printf "%d", ($1 + $4) * 60 + $2 + $5 }' "$STEPS/cpu")
}

# step NAME: ends the step before, and begins this one.
step() {
  end_step
  step_name=$1 step_began=$SECONDS step_cpu=$cpu
  printf '\n== %s (at %s)\n' "$1" "$(clock $SECONDS)" >&2
}

end_step() {
  count_cpu
  [ -z "${step_name:-}" ] ||
    printf '%7s %7s  %s\n' "$(clock $((SECONDS - step_began)))" "$(clock $((cpu - step_cpu)))" "$step_name" >>"$STEPS/times"
  step_name=
}

declare -A background=()

# in_background NAME COMMAND...: runs the command in a process group of its own, and keeps its output for `await`.
in_background() {
  set -m
  "${@:2}" >"$STEPS/$1.log" 2>&1 </dev/null &
  background[$1]=$!
  set +m
}

# await NAME: waits for that command, prints its output, and fails if it did.
await() {
  local status=0
  wait "${background[$1]}" || status=$?
  unset "background[$1]"
  cat "$STEPS/$1.log" >&2
  return $status
}

stop_background() {
  local pid
  for pid in "${background[@]}"; do kill -- "-$pid" 2>/dev/null || true; done
}

# The test programs in the output of `cargo test` that took a second or more, slowest first.
slow_test_programs() {
  awk '
    $1 == "Running" { name = $NF; sub(/.*\//, "", name); sub(/-[0-9a-f]+\)$/, "", name) }
    $1 == "Doc-tests" { name = "doctests of " $2 }
    /^test result:/ && $NF + 0 >= 1 { secs = $NF + 0.5; printf "%4d:%02d  %s\n", secs / 60, secs % 60, name }
  ' "$1" | sort -t: -k1,1nr -k2,2nr
}

report_times() {
  end_step
  printf '\n== where the time went (a background job counts in the step in which it ends)\n%7s %7s\n' wall CPU
  cat "$STEPS/times"
  printf '%7s %7s  in all\n' "$(clock $SECONDS)" "$(clock "$cpu")"
  [ -e "$STEPS/tests" ] || return 0
  printf '\n== test programs\n'
  slow_test_programs "$STEPS/tests"
}
