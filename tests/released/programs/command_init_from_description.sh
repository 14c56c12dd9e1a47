#!/usr/bin/env bash
# Release: 0.7.0
# A cluster.toml alone is enough for a new cluster, and a directory that has lost every key gets new ones.
set -euo pipefail
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

mkdir prod staging
printf '%s\n' 'operators = ["admin"]' '[members]' '1 = {host = "127.0.0.1"}' | tee prod/cluster.toml >staging/cluster.toml
exits_with 2 znoded certs prod --renew
znoded init prod
znoded init prod --update
znoded init staging --hosts 127.0.0.1
znoded check-config --file-only staging/member-1/znoded.toml

find prod -name '*.key' -delete
for step in trust sign finish; do
    znoded certs prod --new-ca $step
    znoded init prod --update
done
znoded check-config --file-only prod/member-1/znoded.toml
