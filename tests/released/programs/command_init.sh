#!/usr/bin/env bash
# Release: 0.6.0
# `init` writes valid bundles and can be repeated. A renewal replaces certificates and keeps their keys.
set -euo pipefail
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

znoded init cluster --hosts 127.0.0.1,127.0.0.2,127.0.0.3 --clients billing
for file in admin.toml ca.{crt,key,p12} billing.{crt,key,p12,password} member-{1,2,3}/{install.sh,znoded.toml}; do
    test -s "cluster/$file"
done
znoded check-config --file-only cluster/member-2/znoded.toml
cp -R cluster before
znoded init cluster --hosts 127.0.0.1,127.0.0.2,127.0.0.3 --clients billing
cmp {before,cluster}/billing.crt
znoded certs cluster --renew
cmp {before,cluster}/ca.key
cmp {before,cluster}/billing.key
exits_with 1 cmp {before,cluster}/billing.crt
