#!/usr/bin/env bash
# Page: reference/command-line.md
# Needs: server
# The undo of a large change works from a job's log, without the job's files.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }

mkdir files job
touch files/lock-{1..1000}-$RANDOM$RANDOM
znoded apply /locks files > /dev/null
was=$(znoded ls /locks)
TMPDIR=$PWD/job znoded find /locks --empty --delete > /dev/null 2> log
rm -r job
eval "$(grep '^  znoded ' log) --yes" > /dev/null
test "$(znoded ls /locks)" = "$was"
