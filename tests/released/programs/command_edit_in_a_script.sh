#!/usr/bin/env bash
# Release: 0.7.0
# Needs: server
# Without a terminal, `edit` replaces JSON by other text and asks nothing. Changed binary data keeps its last byte.
set -euo pipefail
znoded() { command znoded "$1" --timeout 120 "${@:2}"; }

znoded create /scripted '{"a": 1}'
EDITOR='echo a=1 >' znoded edit /scripted < /dev/null
znoded get /scripted | cmp - <(printf a=1)
EDITOR="printf '\\010\\226\\n' >" znoded edit /scripted < /dev/null
znoded get /scripted | cmp - <(printf '\010\226\n')
