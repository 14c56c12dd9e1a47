#!/usr/bin/env bash
# Release: 0.8.0
# Needs: server
# `apply --prune` keeps what `--exclude` names and what a dump could not read, and writes no LFS pointer.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
has() { test "$(znoded ls /selected | xargs)" = "$1"; }

mkdir files
touch files/{colour,old,locks}
znoded apply /selected files
rm files/{old,locks}
znoded apply /selected files --prune --exclude 'lock*'
has "colour locks"

znoded create /selected/secret value --acl world:anyone:a
znoded dump /selected --skip-denied > marked.json
znoded apply /selected marked.json --prune
has "colour locks secret"
znoded dump /selected --skip-denied --omit-denied > omitted.json
test "$(grep -c secret omitted.json)" = 0
znoded rm /selected/secret

printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 12345\n' 0 > files/model
echo 'model filter=lfs diff=lfs merge=lfs -text' > files/.gitattributes
znoded apply /selected files --exclude .gitattributes
has "colour locks"
znoded apply /selected files --exclude .gitattributes --assume-complete
has "colour locks model"
