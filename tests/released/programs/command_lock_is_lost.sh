#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server linux
# An operator finds a lock's holder and expires its session. The command is stopped, with status 76.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

znoded lock /stuck -- sh -c 'echo $$ > pid; exec sleep 3600' &
holder=$!
until test -s pid; do kill -0 "$holder"; sleep 0.1; done
command znoded expire-session "$(znoded locks /stuck | cut -f6)" --data-dir "$DATA_DIR"
exits_with 76 wait "$holder"
exits_with 1 kill -0 "$(cat pid)"
znoded lock --wait 0 /stuck -- true
