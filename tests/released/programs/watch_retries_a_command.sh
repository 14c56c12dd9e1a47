#!/usr/bin/env bash
# Release: 0.8.0
# Needs: server
# `watch --exec --retry` repeats a failed run without a change, also the last one of `--count`.
set -euo pipefail

znoded create /retried blue --timeout 120
script='value=$(cat); test -e "failed-$value" || { touch "failed-$value"; exit 3; }; touch "seen-$value"'
znoded watch /retried --timeout 120 --retry --count 1 --exec "$script" &
until test -e seen-blue; do sleep 0.1; done
znoded set /retried green --timeout 120
wait $!
test -e seen-green
