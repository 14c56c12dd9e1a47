#!/usr/bin/env bash
# Page: reference/command-line.md
# Needs: server
# `apply --prune` deletes the znodes of the files that somebody removed from a git checkout, in any usual way.
set -euo pipefail
export GIT_AUTHOR_NAME=Ann GIT_AUTHOR_EMAIL=ann@example.org GIT_COMMITTER_NAME=Ann GIT_COMMITTER_EMAIL=ann@example.org

mkdir -p origin/conf
for name in committed staged moved stashed removed kept; do echo 1 > "origin/conf/$name"; done
git -C origin init
git -C origin add .
git -C origin commit -m files
znoded apply /git-deletions origin/conf --timeout 120

# Takes the names that must be left, the source, and options.
prune() {
    znoded apply /git-deletions "${@:2}" --prune --timeout 120
    test "$(znoded ls /git-deletions --timeout 120 | xargs)" = "$1"
}

git clone --depth 1 "file://$PWD/origin" shallow
git -C shallow rm conf/staged
git -C shallow mv conf/moved conf/new
git -C shallow commit -m moved
git -C shallow gc
prune "committed kept new removed stashed" shallow/conf --tracked

git -C shallow rm conf/committed
git -C shallow commit -m fewer
git -C shallow rm conf/stashed
git -C shallow stash
git -C shallow stash pop
rm shallow/conf/removed
git -C shallow commit -a -m fewest
prune "kept new" shallow/conf

# A checkout of one directory prunes within it, and an empty one is refused.
git clone --no-checkout shallow part
status=0
znoded apply /git-deletions part --prune --timeout 120 || status=$?
test $status = 1
git -C part checkout HEAD -- conf
znoded create /git-deletions/stale --timeout 120
prune "kept new" part/conf --tracked
