#!/usr/bin/env bash
# Release: 0.8.0
# Needs: server
# An undo takes back only its own command, also that of `mv`. New parents of `cp` are protected, except on request.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
undo() { eval "$(grep '^  znoded ' log) --yes"; }

mkdir files
printf blue | tee files/{colour,shade}
znoded apply /own files
printf green | tee files/{colour,shade}
znoded apply /own files 2> log
znoded set /own/shade theirs
znoded create /own/new theirs
undo
test "$(znoded get /own/colour) $(znoded get /own/shade) $(znoded get /own/new)" = "blue theirs theirs"

znoded mv /own/colour /own/moved 2> log
undo
test "$(znoded ls /own | xargs)" = "colour new shade"

znoded acl /own world:anyone:cr
znoded cp /own/colour /own/protected/colour
test "$(znoded acl /own/protected | grep ^world:)" = world:anyone:cr
znoded cp /own/colour /own/open/colour --open-parents
test "$(znoded acl /own/open)" = world:anyone:cdrwa
