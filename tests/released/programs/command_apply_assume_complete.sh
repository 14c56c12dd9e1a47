#!/usr/bin/env bash
# Release: 0.9.0
# Needs: server
# `apply --prune` spares what an unfinished git checkout lacks, unless it is given `--assume-complete`.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
fails() {
    local status=0
    znoded "$@" || status=$?
    test $status = 1
}
left() { test "$(znoded find /unfinished --value . | xargs)" = "$1"; }
command -v git > /dev/null || exit 0

mkdir -p origin/db origin/web
echo 1 | tee origin/db/address origin/web/port
git -C origin init
git -C origin add .
git -C origin -c user.name=Ann -c user.email=ann@example.org commit -m files
znoded apply /unfinished origin

git clone --no-checkout origin part
fails apply /unfinished part --prune
znoded apply /unfinished part --prune --allow-empty
git -C part checkout HEAD -- db
znoded apply /unfinished part --prune --tracked
left "/unfinished/db/address /unfinished/web/port"
znoded apply /unfinished part --prune --tracked --assume-complete
left /unfinished/db/address

# Without symbolic links, git checks a link out as a file with the target's name.
ln -s address origin/db/current
git -C origin add .
git -C origin -c user.name=Ann -c user.email=ann@example.org commit -m link
git clone -c core.symlinks=false origin flat
znoded apply /unfinished flat
fails get /unfinished/db/current
znoded apply /unfinished flat --assume-complete
test "$(znoded get /unfinished/db/current)" = address
