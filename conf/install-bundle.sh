#!/bin/sh
# Installs a bundle of `znoded init` on this machine, and starts it under systemd. As root: sh install.sh [--replace]
# A second run installs renewed certificates and revocations, and restarts nothing.
# Only --replace overwrites a configuration.
set -eu

NAME=@NAME@
PROGRAM=/opt/znoded/bin/znoded
ETC=/etc/znoded
STATE=/var/lib/znoded
LOGS=/var/log/znoded
BACKUPS=/var/backups/znoded
UNIT=/etc/systemd/system/znoded.service

fail() {
    echo "$*" >&2
    exit 1
}

# The bundle's configuration, with the unit's directories in place of relative ones.
configuration() {
    sed -E -e "s|^( *data_dir *= *)[\"'][^/][^\"':]*[\"']|\1\"$STATE/data\"|" \
        -e "s|^( *destination *= *)[\"'][^/][^\"':]*[\"']|\1\"$BACKUPS\"|" znoded.toml
}

# put FILE: standard input replaces that file in one step, since a running server may read it at any time.
put() {
    (umask 027 && cat >"$ETC/$1.new")
    chgrp znoded "$ETC/$1.new"
    sync "$ETC/$1.new"
    mv "$ETC/$1.new" "$ETC/$1"
}

# pem FILE: its revocation lists as PEM.
pem() {
    case $(od -An -N2 -tx1 "$1") in
        " 30 8"?) printf '%s\n' "-----BEGIN X509 CRL-----" "$(base64 -w 64 "$1")" "-----END X509 CRL-----" ;;
        *) tr -d '\r' <"$1" && echo ;;
    esac
}

# The installed lists that the bundle's do not replace: those with a further key, and those of another program.
further_lists() {
    { pem ca.crl && echo INSTALLED && pem "$ETC/ca.crl"; } | awk '
        /^INSTALLED$/ { installed = 1; next }
        !installed { bundled[$0]; next }
        !NF { next }
        { list = list $0 "\n" }
        /^Revoked key / { has_keys = 1 }
        !($0 in bundled) && (/^Revoked key / || !has_keys) { is_further = 1 }
        /^-----END / { if (is_further) printf "%s", list; list = ""; has_keys = is_further = 0 }'
}

# Installs ca.crl so that an older bundle brings no revoked key back.
put_list() {
    further=
    if [ -e "$ETC/ca.crl" ] && grep -q '^Revoked key ' ca.crl "$ETC/ca.crl"; then
        further=$(further_lists)
    fi
    if [ -z "$further" ]; then
        put ca.crl <ca.crl
        return
    fi
    trial=$(mktemp -d)
    ln -s "$PWD"/* "$trial"
    rm "$trial/ca.crl"
    printf '%s\n' "$further" "$(pem ca.crl)" >"$trial/ca.crl"
    if "$PROGRAM" check-config --file-only "$trial/znoded.toml" >/dev/null 2>&1; then
        put ca.crl <"$trial/ca.crl"
        echo "$ETC/ca.crl has a revocation list that this bundle lacks; both now count."
    else
        put ca.crl <ca.crl
        echo "$ETC/ca.crl was damaged, and is now this bundle's. If there is a newer bundle, install that."
    fi
    rm -r "$trial"
}

# Fails for a path that would fail the start. The unit has no --strict, so that it also starts earlier releases.
check_paths() {
    [ ! -e "$UNIT.d" ] || return 0 # a drop-in may make further directories
    mkdir -p "$LOGS"               # systemd gives it to the server's user
    # Release 0.6 does not know the option, and exits with 2.
    report=$("$PROGRAM" check-config --strict "$ETC/znoded.toml" 2>&1) || [ $? = 2 ] ||
        fail "$report
$NAME is installed, but not started. Correct the cause above, and run this again."
}

case "$*" in
    "") replace=false ;;
    --replace) replace=true ;;
    *) fail "usage: sh install.sh [--replace]" ;;
esac
cd "$(dirname "$0")"
PATH=$PATH:/usr/sbin
[ "$(id -u)" = 0 ] || fail "run this as root: sudo sh $0"
[ -x "$PROGRAM" ] || fail "$PROGRAM is missing: install znoded in that virtual environment first"
systemctl show --property=Version >/dev/null || fail "this machine does not run systemd; nothing was installed"
if [ ! -e "$ETC/znoded.toml" ]; then
    replace=true
elif ! $replace && ! { [ -e "$ETC/$NAME.crt" ] && cmp -s ca.crt "$ETC/ca.crt"; }; then
    fail "$ETC has the files of another server or CA than $NAME's. Nothing was changed; --replace overwrites them."
fi
"$PROGRAM" check-config --file-only znoded.toml >/dev/null

id znoded >/dev/null 2>&1 || useradd --system --user-group --home-dir "$STATE" --shell /usr/sbin/nologin znoded
install -d -m 755 "$ETC"
for file in *; do
    case $file in
        install.sh | znoded.service | znoded.toml) ;;
        ca.crl) put_list ;;
        *) [ ! -f "$file" ] || put "$file" <"$file" ;;
    esac
done
if $replace || [ ! -e "$UNIT" ]; then
    install -m 644 znoded.service "$UNIT"
fi
if $replace; then
    configuration | put znoded.toml
elif ! configuration | cmp -s - "$ETC/znoded.toml"; then
    echo "$ETC/znoded.toml differs from the bundle's, and stays; --replace overwrites it."
fi

systemctl daemon-reload
systemctl enable --quiet znoded
sync --file-system "$ETC"
if systemctl is-active --quiet znoded; then
    echo "$NAME is running, and uses these certificates for new connections."
    ! $replace || echo "To apply the configuration, run this on one machine at a time: systemctl restart znoded"
elif check_paths && systemctl start znoded; then
    echo "$NAME is running, and starts at boot. Its log: journalctl -u znoded"
else
    journalctl --no-pager --lines=20 --unit=znoded >&2
    fail "$NAME does not start. systemd keeps trying; correct the cause above."
fi
