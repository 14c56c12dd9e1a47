#!/usr/bin/env bash
# Release: 0.7.0
# Needs: server
# `find --older-than` lists old parents, and deletes old leaves and abandoned lock parents, also deep in a tree.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }

top=/find-old$(printf '/d%.0s' {1..100})
znoded create --parents "$top/leaf"
znoded create --parents "$top/lock/holder"
znoded rm "$top/lock/holder"
test "$(znoded find /find-old --name find-old --older-than 1ms)" = /find-old
test "$(znoded find /find-old --empty --older-than 1ms --delete)" = "$top/leaf"$'\n'"$top/lock"
