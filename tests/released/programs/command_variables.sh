#!/usr/bin/env bash
# Release: 0.5.0
# Needs: server ports linux
# A flag overrides its variable, and commands for the client port work while the member of ZNODED_ADMIN is down.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }

hosts=$ZNODED_HOSTS down=127.0.0.1:${FREE_PORTS%% *}
ZNODED_HOSTS=$down znoded create /variables blue --hosts "$hosts"
export ZNODED_ADMIN=http://$down
test "$(znoded get /variables)" = blue
znoded lock /variables -- touch ran
test -e ran
ZNODED_HOSTS=$down exits_with 1 command znoded get /variables --timeout 1
