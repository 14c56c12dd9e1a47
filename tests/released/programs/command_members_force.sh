#!/usr/bin/env bash
# Release: 0.7.0
# Needs: ports
# Where no member publishes a client address, `members add` and `replace` publish a new member's only with --force.
set -euo pipefail
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }
members() { znoded members "$@" --timeout 120 --data-dir data; }
line_of() { znoded get --timeout 120 /zookeeper/config | grep "^server.$1="; }
read -ra ports <<< "$FREE_PORTS"
addresses=("${ports[@]/#/127.0.0.1:}")
export ZNODED_HOSTS=${addresses[0]}

printf 'member = 1\ncluster.members.1.peer = "%s"\n' "${addresses[1]}" > znoded.toml
znoded serve --config znoded.toml --data-dir data --client "$ZNODED_HOSTS" --admin "${addresses[2]}" &
until znoded members --strict; do kill -0 $!; sleep 0.5; done

members add "server.2=${addresses[3]}:observer;${addresses[4]}"
line_of 2 | grep -v ';'
members replace 2 "server.2=${addresses[5]}:observer;${addresses[4]}"
line_of 2 | grep -F "${addresses[5]}" | grep -v ';'
members replace --force 2 "server.2=${addresses[3]}:observer;${addresses[4]}"
line_of 2 | grep -F ";${addresses[4]}"
members remove 2
exits_with 1 line_of 2
members add --force "server.3=${addresses[6]}:observer;${addresses[7]}"
line_of 3 | grep -F ";${addresses[7]}"
line_of 1 | grep -v ';'
