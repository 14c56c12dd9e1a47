# Steps with timeouts, in the foreground and in the background, for .ci/run. It sets LOGS_DIR to an empty directory,
# and defines `is_chosen NAME`.

declare -A JOBS=()
FAILED=()
RUNNING=

# attempt NAME MINUTES COMMAND...: run a command, say how long it took, and fail when it fails or takes too long.
attempt() {
    local name=$1 minutes=$2 began=$SECONDS status=0
    shift 2
    is_chosen "$name" || return 0
    printf '\n== %s\n' "$name"
    # timeout passes a signal on to all processes of the command. Only `wait` lets a trap run meanwhile.
    timeout --kill-after=30s "${minutes}m" "$@" </dev/null &
    RUNNING=$!
    wait "$RUNNING" || status=$?
    RUNNING=
    printf '%7s %7s  %s\n' "$began" $((SECONDS - began)) "$name" >>"$LOGS_DIR/times"
    if [ "$status" = 0 ]; then
        printf '== %s: %s s\n' "$name" $((SECONDS - began))
    else
        printf '== %s: FAILED with status %s after %s s\n' "$name" "$status" $((SECONDS - began))
    fi
    return "$status"
}

# step NAME MINUTES COMMAND...: if it fails, the run goes on, and `exit_if_failed` ends it.
step() {
    attempt "$@" || FAILED+=("$1")
}

# start NAME MINUTES COMMAND...: a step in the background. Its output is kept for `finish`.
start() {
    : >"$LOGS_DIR/$1"
    (
        trap 'stop_running; exit 143' TERM
        attempt "$@"
    ) >>"$LOGS_DIR/$1" 2>&1 &
    JOBS[$1]=$!
}

# await_line NAME PATTERN: wait until a background step has printed such a line, or has ended.
await_line() {
    while kill -0 "${JOBS[$1]}" 2>/dev/null && ! grep -q "$2" "$LOGS_DIR/$1"; do sleep 1; done
}

# finish NAME: wait for a background step, and show its output.
finish() {
    wait "${JOBS[$1]}" || FAILED+=("$1")
    unset 'JOBS[$1]'
    cat "$LOGS_DIR/$1"
}

# print_times: when each step began and how long it took, and the processor time of all together.
print_times() {
    printf '\n== times in seconds\n%7s %7s  %s\n' began took step
    sort --numeric-sort --stable "$LOGS_DIR/times"
    times >"$LOGS_DIR/processor"  # in a pipe it would measure a new shell
    printf 'processor time, user and system: %s\n' "$(tail -n 1 "$LOGS_DIR/processor")"
}

# finish_all: wait for all background steps.
finish_all() {
    local name
    for name in "${!JOBS[@]}"; do finish "$name"; done
}

# exit_if_failed: end the run if any step has failed.
exit_if_failed() {
    if [ "${#FAILED[@]}" != 0 ]; then
        printf '\n'
        printf '== FAILED: %s\n' "${FAILED[@]}"
        exit 1
    fi
}

stop_running() {
    if [ -n "$RUNNING" ]; then
        kill "$RUNNING" 2>/dev/null || true
        wait "$RUNNING" || true
    fi
}

# stop_steps: end all steps that still run, and show what those in the background have printed.
stop_steps() {
    local name
    stop_running
    for name in "${!JOBS[@]}"; do
        kill "${JOBS[$name]}" 2>/dev/null || true
        finish "$name"
    done
}
