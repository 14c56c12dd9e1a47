#!/bin/sh
# Installs a bundle of `znoded init` on this machine, and starts it under systemd. As root: sh install.sh [--help]
set -eu

NAME=@NAME@
PROGRAM=/opt/znoded/bin/znoded
ETC=/etc/znoded
STATE=/var/lib/znoded
LOGS=/var/log/znoded
BACKUPS=/var/backups/znoded
UNIT=/etc/systemd/system/znoded.service
LINK=/usr/local/bin/znoded
STAGE=/var/cache/znoded-rollout

for python in "${PROGRAM%/*}/python" /usr/bin/python3 python3 ''; do
    if "$python" -ISc 'import tomllib' 2>/dev/null; then break; fi
done
if [ -z "$python" ]; then
    case " $* " in *' --remove '*) [ -e "$ETC/$NAME.crt" ] || exit 0 ;; esac
    echo "znoded needs Python 3.11 or later; make ${PROGRAM%/bin/*} with one" >&2
    exit 1
fi

# The installer's Python modules follow. They are in this file so that it works before znoded is installed.
code=$(mktemp -d)
trap 'rm -r "$code"' EXIT
mkdir -p "$code/znoded/common" "$code/znoded/deploy/installer"
@MODULES@
PATH=$PATH:/usr/sbin "$python" -ISB "$code" \
    "$NAME" "$(dirname "$0")" "$PROGRAM" "$ETC" "$STATE" "$LOGS" "$BACKUPS" "$UNIT" "$LINK" "$STAGE" "$@"
