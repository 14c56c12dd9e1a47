#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server linux
# `znoded lock` passes on the token, the input and the exit status, and has statuses of its own.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

first=$(znoded lock /cron -- printenv ZNODED_TOKEN)
second=$(znoded lock --wait 120s /cron -- printenv ZNODED_TOKEN)
test "$first" -lt "$second"
echo 3 | exits_with 3 znoded lock /cron -- sh -c 'read status; exit "$status"'
exits_with 127 znoded lock /cron -- ./no-such-command
exits_with 75 znoded lock /cron -- znoded lock --timeout 120 --wait 0 /cron -- touch ran
test ! -e ran
znoded lock --shared /cron -- znoded lock --timeout 120 --shared --wait 0 /cron -- touch ran
test -e ran
