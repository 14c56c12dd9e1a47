#!/usr/bin/env bash
# Release: 0.9.0
# Needs: server
# `set --create` stores a value whether or not the znode exists. New znodes get the ACL above them.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
fails() {
    local status=0
    znoded "$@" || status=$?
    test $status = 1
}

fails set /set-create/a/b blue
znoded set --create /set-create/a/b blue
test "$(znoded get /set-create/a/b)" = blue
printf green | znoded set --create /set-create/a/b - --json | grep -E '"version": *1\b'
test "$(znoded get /set-create/a/b)" = green
test "$(znoded acl /set-create/a/b)" = world:anyone:cdrwa

owner=(--auth digest:owner:secret)
znoded create /set-create/private --acl auth::cdrwa "${owner[@]}"
fails set --create /set-create/private/db/password mine
znoded set --create /set-create/private/db/password hidden "${owner[@]}"
test "$(znoded get /set-create/private/db/password "${owner[@]}")" = hidden
fails get /set-create/private/db
fails get /set-create/private/db/password
