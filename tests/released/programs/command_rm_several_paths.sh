#!/usr/bin/env bash
# Release: 0.9.0
# Needs: server
# `rm` takes several paths, also from a pipe, checks them first, and prints one undo.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
fails() {
    local status=0
    znoded "$@" || status=$?
    test $status = 1
}
left() { test "$(znoded find /rm-several --value . | xargs)" = "$1"; }

for path in a/x a/y b/x c; do znoded create --parents "/rm-several/$path" 1; done
all="/rm-several/a/x /rm-several/a/y /rm-several/b/x /rm-several/c"

fails rm /rm-several/c /rm-several/missing
test "$(znoded rm --dry-run /rm-several/a/x /rm-several/c | sort | xargs)" = "/rm-several/a/x /rm-several/c"
left "$all"

znoded rm --recursive /rm-several/a /rm-several/b 2> log
left /rm-several/c
test "$(grep -c '^  znoded ' log)" = 1
eval "$(grep '^  znoded ' log) --yes"
left "$all"

# A parent may be named before its child. One that keeps a child stays, and the others go.
znoded rm /rm-several/b /rm-several/b/x --json | grep -E '"deleted": *2\b'
fails rm /rm-several/a /rm-several/c
znoded rm --force /rm-several/missing /rm-several/a/y
left /rm-several/a/x

znoded create "$(printf '/rm-several/a/price\302\240list')" 1
znoded find /rm-several --value . | xargs -d '\n' znoded rm --timeout 120
left ""
