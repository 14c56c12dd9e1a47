#!/usr/bin/env bash
# Release: 0.7.0
# Needs: server
# `edit` drops the newline that an editor adds, and writes nothing after a failure or a conflict.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }
editor() { printf '#!/bin/sh\n%s\n' "$1" > "$EDITOR"; chmod +x "$EDITOR"; }
export EDITOR=$PWD/editor

znoded create /edited blue
editor 'echo -green >> "$1"'
znoded edit /edited
znoded get /edited | cmp - <(printf blue-green)
editor 'echo red > "$1"'
znoded edit /edited --keep-newline
editor 'echo unwanted > "$1"; exit 1'
exits_with 1 znoded edit /edited
znoded get /edited | cmp - <(echo red)
editor 'echo mine > "$1"; echo "$1" > name; znoded set --timeout 120 /edited theirs'
exits_with 1 znoded edit /edited 2> error
test "$(znoded get /edited)" = theirs
grep -Ff name error
test "$(cat "$(cat name)")" = mine
