# shellcheck shell=bash
# The steps of scripts/verify, and the report of where the time went. They use the scratch directory STEPS.

clock() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# CPU seconds of all commands that have ended, in `cpu`. A subshell would count only its own.
count_cpu() {
  times >"$STEPS/cpu"
  cpu=$(awk -F '[ms ]' 'NR == 2 { printf "%d", ($1 + $4) * 60 + $2 + $5 }' "$STEPS/cpu")
}

# `selected` has the steps that are still to run.
step_names=() selected=() step_name=
declare -A titles=() commands=()

# add_step NAME TITLE [WORD...]: the words are its command. The default is the function step_NAME, with underscores for dashes.
add_step() {
  step_names+=("$1")
  titles[$1]=$2 commands[$1]=${*:3}
}

list_steps() {
  local name
  for name in "$@"; do printf '%-12s %s\n' "$name" "${titles[$name]}"; done
}

# select_steps [--only NAME,… | --from NAME]
select_steps() {
  local name names=("${@:2}")
  [ "${1:-}" != --only ] || IFS=, read -ra names <<<"$2"
  for name in "${names[@]}"; do
    [[ -z $name || -z ${titles[$name]:-} ]] || continue
    { echo "unknown step \"$name\"; the steps are:"; list_steps "${step_names[@]}"; } >&2
    exit 2
  done
  for name in "${step_names[@]}"; do
    if [[ $# == 0 || ,$2, == *,"$name",* || ($1 == --from && ${#selected[@]} != 0) ]]; then selected+=("$name"); fi
  done
}

is_selected() { [[ " ${selected[*]} " == *" $1 "* ]]; }

run_steps() {
  while ((${#selected[@]})); do
    count_cpu
    step_name=${selected[0]} step_began=$SECONDS step_cpu=$cpu
    selected=("${selected[@]:1}")
    check_background
    printf '\n== %s: %s (at %s)\n' "$step_name" "${titles[$step_name]}" "$(clock $SECONDS)" >&2
    ${commands[$step_name]:-step_${step_name//-/_}}
    end_step
  done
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
  # Not `&&`, which would switch `set -e` off in the command.
  { "${@:2}"; touch "$STEPS/$1.passed"; } >"$STEPS/$1.log" 2>&1 </dev/null &
  background[$1]=$!
  set +m
}

is_started() { [ -n "${background[$1]:-}" ]; }

# Fails if a command in the background has failed already.
check_background() {
  local name
  for name in "${!background[@]}"; do
    if ! kill -0 "${background[$name]}" 2>/dev/null && [ ! -e "$STEPS/$name.passed" ]; then
      printf '\n== %s failed in the background\n' "$name" >&2
      await "$name"
    fi
  done
}

# await NAME: if that command was started, waits for it, prints its output, and fails if it did.
await() {
  is_started "$1" || return 0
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
  [ ! -e "$STEPS/times" ] || cat "$STEPS/times"
  printf '%7s %7s  in all\n' "$(clock $SECONDS)" "$(clock "$cpu")"
  [ -e "$STEPS/tests" ] || return 0
  printf '\n== test programs\n'
  slow_test_programs "$STEPS/tests"
}
