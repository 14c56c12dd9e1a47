#!/usr/bin/env bash
# Release: 0.6.0
# Needs: server
# A profile names the cluster and the login, and --cluster-id refuses another cluster.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

mkdir -p ~/.config/znoded
umask 077
cat > ~/.config/znoded/production.toml <<END
hosts = ["$ZNODED_HOSTS"]
auth = "digest:deploy:secret"
END
znoded create /profiled blue --profile production
ZNODED_PROFILE=production znoded acl /profiled auth::cdrwa
exits_with 1 znoded get /profiled
export ZNODED_PROFILE=production
id=$(znoded whoami --json | python -c 'import json, sys; print(json.load(sys.stdin)["cluster_id"])')
exits_with 1 znoded set /profiled red --cluster-id 0123456789abcdef0123456789abcdef
test "$(znoded get /profiled --cluster-id "$id")" = blue
