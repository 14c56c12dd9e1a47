#!/usr/bin/env bash
# Release: 0.7.0
# Needs: server
# `find` selects and deletes znodes. `cp` and `mv` keep values, ACLs and counters, and overwrite only on request.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

znoded create --parents /subtrees/a/colour green --acl world:anyone:rwa
znoded create --sequential /subtrees/a/job- ''
test "$(znoded find /subtrees --name 'col*' --value '(?i)^GREEN$')" = /subtrees/a/colour
znoded find /subtrees --ephemeral > found
znoded find /subtrees --empty --older-than 7d --delete >> found
test ! -s found
test "$(znoded find /subtrees --empty --delete)" = /subtrees/a/job-0000000001

znoded cp --recursive --dry-run /subtrees/a /subtrees/b
znoded cp --recursive /subtrees/a /subtrees/b
znoded set /subtrees/a/colour red
exits_with 1 znoded cp --recursive /subtrees/a /subtrees/b
exits_with 1 znoded mv /subtrees/a /subtrees/b
test "$(znoded get /subtrees/b/colour)" = green
znoded cp --overwrite /subtrees/a/colour /subtrees/b/colour
znoded mv /subtrees/b /subtrees/new/c
test "$(znoded find /subtrees --value red)" = $'/subtrees/a/colour\n/subtrees/new/c/colour'
acl=$(znoded acl /subtrees/a/colour)
test "$(znoded acl /subtrees/new/c/colour)" = "$acl"
next=$(znoded create --sequential /subtrees/new/c/job- '')
test "${next##*-}" -gt 1
