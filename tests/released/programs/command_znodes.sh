#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server
# Everyday commands in a pipe: exact bytes, versions, a chroot, and exit statuses.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

test "$(znoded create --parents --sequential /everyday/job- blue)" = /everyday/job-0000000000
printf '\000\377\n' > key
znoded create /everyday/key - < key
znoded get /everyday/key | cmp - key
znoded set /everyday/key green --version 0
exits_with 1 znoded set /everyday/key red --version 0
test "$(ZNODED_HOSTS=$ZNODED_HOSTS/everyday znoded get /key)" = green
test "$(znoded ls /everyday)" = $'job-0000000000\nkey'
exits_with 1 znoded rm /everyday
znoded rm --recursive /everyday
exits_with 1 znoded get /everyday > output
test ! -s output
exits_with 2 znoded get --no-such-option
