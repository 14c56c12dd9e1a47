#!/usr/bin/env bash
# Release: 0.7.0
# Needs: server
# The undo of a large change works from a job's log, without the job's files. A target may have over 1,000 levels.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }

mkdir files job
touch files/lock-{1..1000}-$RANDOM$RANDOM
znoded apply /large-inputs files > /dev/null
was=$(znoded ls /large-inputs)
TMPDIR=$PWD/job znoded find /large-inputs --empty --delete > /dev/null 2> log
rm -r job
eval "$(grep '^  znoded ' log) --yes" > /dev/null
test "$(znoded ls /large-inputs)" = "$was"

deep=/large-inputs$(printf '/d%.0s' {1..1100})
echo '{"format": "znoded-dump", "version": 1, "root": "/", "znodes": [{"path": "'"$deep"'"}]}' > dump.json
znoded load "$deep" dump.json --dry-run
znoded rm --recursive /large-inputs
