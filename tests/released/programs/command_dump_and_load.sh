#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server
# A dump that was kept in a repository loads, and a round trip keeps values and sequence counters.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

cat > kept.json <<'END'
{"format": "znoded-dump", "version": 1, "root": "/app", "znodes": [
  {"path": "/app", "value": "", "acl": ["world:anyone:cdrwa"]},
  {"path": "/app/key", "value_base64": "AAE="},
  {"path": "/app/jobs", "next_sequence": 3},
  {"path": "/app/leader", "value": null, "ephemeral": true}
]}
END
znoded load /loaded kept.json
exits_with 1 znoded load /loaded kept.json
znoded dump /loaded --output dump.json
znoded load /reloaded dump.json
test "$(znoded ls /reloaded)" = $'jobs\nkey'
znoded get /reloaded/key | cmp - <(printf '\000\001')
test "$(znoded create --sequential /reloaded/jobs/job-)" = /reloaded/jobs/job-0000000003
