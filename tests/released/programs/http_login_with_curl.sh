#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server curl
# HTTP Basic and ZNODED_AUTH give the same identity.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

API=http://$API_HOSTS
curl -fsS -u alice:secret "$API/v1/txn" -H 'Content-Type: application/json' -d '{"then": [{"op": "put",
  "key": "/mine", "text": "private", "acl": [{"perms": ["read", "admin"], "scheme": "auth", "id": ""}]}]}'
curl -fsS -u alice:secret "$API/v1/get?key=/mine" | grep '"text": *"private"'
test "$(curl -sS -o refusal -w '%{http_code}' "$API/v1/get?key=/mine")" = 403
grep '"code": *"no_auth"' refusal
test "$(ZNODED_AUTH=digest:alice:secret znoded get /mine)" = private
exits_with 1 znoded get /mine
