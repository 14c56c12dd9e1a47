#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server
# A script finds an earlier revision, reads it, and puts it back.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }

znoded create --parents /past/colour blue
znoded set /past/colour green
revision=$(znoded history /past/colour | tail -1 | cut -f1)
test "$(znoded get /past/colour --at "$revision")" = blue
znoded revert /past --to "$revision" --dry-run
test "$(znoded get /past/colour)" = green
znoded revert /past --to "$revision" --yes
test "$(znoded get /past/colour)" = blue
