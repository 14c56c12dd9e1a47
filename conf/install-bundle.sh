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
VENV=${PROGRAM%/bin/znoded}
# Files and lists of members as they were installed, the checksum of a restored backup, and whether a restart is due.
RECORD=$ETC/installed
USAGE="usage: sh install.sh [OPTION...]
Without an option, a second run installs only keys, certificates and revocations, and restarts nothing.
  --update          also install the configuration and the unit, and restart the server if it needs that
  --replace         overwrite them even if they are edited or another server's, and restart nothing
  --program TAR     with --update: install this source of znoded into $VENV
  --restore BACKUP  restore before the first start; --identity FILE decrypts it
  --bootstrap       start without data, although the cluster has run before
  --dry-run         only check, and say what would change
  --force           install over a newer bundle, another list of members, or a hand edit
  --remove          stop the server, and set its files aside"

fail() {
    echo "$*" >&2
    exit 1
}

# configuration [FILE]: the bundle's configuration, with the unit's directories in place of relative ones.
configuration() {
    sed -E -e "s|^( *data_dir *= *)[\"'][^/][^\"':]*[\"']|\1\"$STATE/data\"|" \
        -e "s|^( *destination *= *)[\"'][^/][^\"':]*[\"']|\1\"$BACKUPS\"|" "${1:-znoded.toml}"
}

# show members|peers|address|data_dir|s3_endpoint|settings: that part of the configuration on standard input, however it is laid out.
# The settings are all that needs a restart: a server learns of the other members from its cluster.
show() {
    "$python" -ISc '
import re, sys, tomllib

def lines(table, prefix=""):
    for key, value in sorted(table.items()):
        value = sorted(value) if key == "superusers" else value
        yield from lines(value, f"{prefix}{key}.") if isinstance(value, dict) else [f"{prefix}{key} = {value}"]

try:
    text = sys.stdin.buffer.read()
    config = tomllib.loads(text.decode("utf-16" if b"\0" in text else "utf-8-sig"))
    members = config.get("cluster", config.get("cell", {})).pop("members", {})
    members = {n: {"role": "voter", "client": ""} | members[n] for n in sorted(members, key=int)}
    own = members.get(str(config.get("member", 1)), {})
    config["own"] = {key: value for key, value in own.items() if key not in ("role", "client")}
    config.get("proxy", {}).pop("upstream", None)
    ports = re.findall(r":([0-9]+)(?:$|:[a-z]{5})", "".join(config.get("client", {}).get("tls", {}).get("listen", [])[:1]))
    print({
        "address": ":".join([own.get("peer", "").rpartition(":")[0], *ports[:1]]),
        "members": ",".join("{}={peer}/{role}/{client}".format(n, **each) for n, each in members.items()),
        "peers": " ".join(each["peer"] for each in members.values() if each is not own),
        "data_dir": config.get("data_dir", ""),
        "s3_endpoint": config.get("backup", {}).get("s3_endpoint", ""),
        "settings": "\n".join(lines(config)),
    }[sys.argv[1]])
except (ValueError, TypeError, KeyError, AttributeError):
    pass  # check-config says what is wrong
' "$1"
}

# The members that the running cluster has, as `show members` prints them. Release 0.6 needs these options.
live_members() {
    "$PROGRAM" members --json --hosts "$(show address <"$ETC/znoded.toml")" \
        --tls-ca "$ETC/ca.crt" --tls-cert "$ETC/$NAME.crt" --tls-key "$ETC/$NAME.key" 2>/dev/null | "$python" -ISc '
import json, sys
print(",".join("{number}={peer}/{role}/{client}".format(**each) for each in json.load(sys.stdin)["members"]))' 2>/dev/null
}

# Whether another member listens at its peer address.
has_running_peer() {
    for peer in $(show peers <znoded.toml); do
        "$python" -ISc 'import socket, sys; socket.create_connection((sys.argv[1].strip("[]"), sys.argv[2]), 5)' \
            "${peer%:*}" "${peer##*:}" 2>/dev/null && return
    done
    return 1
}

# trusts A B: whether the CA file in directory A has the issuer of this server's certificate in directory B.
trusts() {
    "$python" -Ic '
import sys
from cryptography.x509 import load_pem_x509_certificates as load
cas, chain = (load(open(path, "rb").read()) for path in sys.argv[1:])
sys.exit(all(each.issuer != ca.subject for each in chain for ca in cas))' "$1/ca.crt" "$2/$NAME.crt" 2>/dev/null
}

# The files that a running server reloads, or does not read.
plain_files() {
    for file in *; do
        case $file in
            install.sh | znoded.service | znoded.toml | deployed | *.adopted | *.edited | *.new) ;;
            *) [ ! -f "$file" ] || echo "$file" ;;
        esac
    done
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
$NAME is installed, but not started with these files. Correct the cause above, and run this again."
}

refuse() {
    $force || fail "$* Nothing was changed; --force installs it all the same."
}

# Refuses the bundle of another server or CA, and one whose history lacks what is installed.
check_bundle() {
    known=$(cut -d ' ' -f 3 history 2>/dev/null || true)
    if [ -e "$ETC/history" ] && ! grep -qsxF "$(tail -n 1 "$ETC/history")" history; then
        if [ ! -e history ] || grep -qxF "$(head -n 1 history)" "$ETC/history"; then
            refuse "This bundle of $NAME is older than the installed one, or from a stale copy of the cluster's directory."
        fi
        known='' # a bundle that was made anew may be older or newer
    fi
    [ $mode != replace ] || return 0
    [ -e "$ETC/$NAME.crt" ] ||
        fail "$ETC has the files of another server than $NAME. Nothing was changed.
Remove that server first, in a roll-out of its own or with its install.sh --remove; --replace overwrites its files."
    cmp -s ca.crt "$ETC/ca.crt" || { trusts . "$ETC" && trusts "$ETC" .; } ||
        refuse "$ETC has another CA than this bundle: it is another cluster's, or has missed a step of a new CA."
    check_trust ca.crt
}

# check_trust FILE: refuses to drop a CA that was added on this machine.
check_trust() {
    ! grep -qsvxF -e "$(cat "$1" "$RECORD/$1" 2>/dev/null)" -e '' "$ETC/$1" ||
        refuse "$ETC/$1 was edited by hand. Append its further CAs to ca.crt in the cluster's directory."
}

has_line() {
    [ -n "$2" ] && printf '%s\n' "$1" | grep -qxF "$2"
}

# A changed list changes the membership at the next restart. So the bundle's history must have the installed or the
# live list, unless somebody has added members to the bundle that were never installed.
check_members() {
    old=$(show members <"$ETC/znoded.toml") new=$(show members <znoded.toml)
    [ -n "$old" ] && [ "$old" != "$new" ] || return 0
    if ! has_line "$known" "$new" && grep -qsxF "$new" "$RECORD/members"; then
        known='' # an edit of the bundle that was installed before, and undone
    fi
    ! has_line "$known" "$old" || return 0
    case $new in "$old",*) grep -qsF "$new" history "$RECORD/members" || return 0 ;; esac
    live=$(live_members) || true
    [ "$new" = "$live" ] || has_line "$known" "$live" ||
        refuse "This bundle would change the members from $old to $new. Correct cluster.toml, or use \`znoded members\` first."
}

# The configuration as an installer last wrote it. That of release 0.6 kept no record.
last_configuration() {
    if [ -e "$RECORD/znoded.toml" ]; then
        cat "$RECORD/znoded.toml"
    elif [ -e znoded.toml.adopted ]; then
        configuration znoded.toml.adopted
    fi
}

# Refuses to drop a setting that was added, changed or deleted on this machine.
check_hand_edits() {
    check_trust metrics-clients.crt
    last=$(last_configuration | show settings)
    edits=$(
        printf '%s\n' "$installed" | grep -vxF -e "$last" -e "$wanted" | sed 's/^/+ /'
        printf '%s\n' "$wanted" | grep -xF -e "$last" | grep -vxF -e "$installed" | sed 's/^/- /'
    )
    [ -z "$edits" ] || refuse "$ETC/znoded.toml was edited by hand:
$(printf '%s\n' "$edits" | sed -E 's/^([^=]*(secret|password|digest|sasl_users)[^=]*=).*/\1 .../')
Put that into cluster.toml, or undo it."
}

check_empty_start() {
    if [ -e deployed ] || ls "$BACKUPS" 2>/dev/null | grep -q '\.backup'; then
        $bootstrap || has_running_peer || fail "$NAME has no data, and no other member runs, but the cluster has run before.
Nothing was changed. Start a member that has data, or give --restore BACKUP; --bootstrap starts with an empty tree."
    fi
}

# The installed revocation list may have further lists beside the bundle's.
is_installed() {
    cmp -s "$1" "$ETC/$1" || { [ "$1" = ca.crl ] && [ -e "$ETC/$1" ] && ! pem "$1" | grep -qvxF -e '' -f "$ETC/$1"; }
}

will() {
    case "$plan " in *" $1 "*) ;; *) return 1 ;; esac
}

# Downloads and builds first, so that the server is down only while its files are replaced.
install_program() {
    build=$(mktemp -d)
    trap 'rm -rf "$build"' EXIT
    tar -xmof "$source" -C "$build"
    [ -x "$VENV/bin/pip" ] || "$python" -m venv "$VENV"
    pip="$VENV/bin/pip --quiet --disable-pip-version-check"
    $pip wheel --wheel-dir "$build/wheels" --constraint "$build/constraints.txt" "${build}[backup]"
    ! systemctl is-active --quiet znoded || systemctl stop znoded
    rm -f "$VENV/source.sha256"
    [ ! -e "$PROGRAM" ] || $pip uninstall --yes znoded # pip would keep other code of the same version
    $pip install --no-index --no-deps "$build"/wheels/*.whl
    sync --file-system "$VENV"
    sha256sum <"$source" >"$VENV/source.sha256"
}

backup_checksum() {
    if [ -e "$backup" ]; then find "$backup" -type f -exec sha256sum {} + | cut -c -64 | sort; else echo "$backup"; fi
}

# The unit stays disabled until this has succeeded, so that no reboot starts the member empty.
restore() {
    [ ! -e "$UNIT" ] || systemctl disable --quiet --now znoded
    install -d -m 750 "$STATE" "$data"
    chown -R "$(id -u)" "$data/"
    endpoint=$(show s3_endpoint <znoded.toml)
    "$PROGRAM" restore "$backup" --data-dir "$data" --replace ${identity:+--identity "$identity"} \
        ${endpoint:+--s3-endpoint "$endpoint"} >/dev/null || failed=true
    chown -R znoded:znoded "$STATE" "$data/"
    ! ${failed:-false} || exit 1
    backup_checksum >"$RECORD/restored"
    echo "$NAME is restored from $backup."
}

remove() {
    [ -e "$ETC/$NAME.crt" ] || return 0
    systemctl disable --quiet --now znoded
    suffix=removed-$(date +%Y%m%dT%H%M%S)
    [ ! -e "$STATE/data" ] || mv "$STATE/data" "$STATE/data.$suffix" || echo "Empty $STATE/data before you use it again."
    mv "$ETC" "$ETC.$suffix"
    rm -f "$UNIT"
    echo "$NAME is stopped and disabled. Its files now end in .$suffix."
}

mode=keys source='' backup='' identity='' bootstrap=false force=false dry_run=false
while [ $# != 0 ]; do
    case $1 in
        --update | --replace | --remove) mode=${1#--} ;;
        --program | --restore | --identity)
            [ $# != 1 ] || fail "$USAGE"
            case $2 in *://*) path=$2 ;; *) path=$(realpath -e "$2") ;; esac
            case $1 in --program) source=$path ;; --restore) backup=$path ;; *) identity=$path ;; esac
            shift
            ;;
        --bootstrap) bootstrap=true ;;
        --force) force=true ;;
        --dry-run) dry_run=true ;;
        --help) echo "$USAGE" && exit ;;
        *) fail "$USAGE" ;;
    esac
    shift
done
[ -z "$source" ] || [ $mode = update ] || fail "--program needs --update, since it restarts the server"
cd "$(dirname "$0")"
PATH=$PATH:/usr/sbin
umask 022
[ "$(id -u)" = 0 ] || fail "run this as root: sudo sh $0"
systemctl show --property=Version >/dev/null || fail "this machine does not run systemd; nothing was installed"
if [ $mode = remove ]; then
    $dry_run || remove
    exit
fi
[ -x "$PROGRAM" ] || [ -n "$source" ] ||
    fail "$PROGRAM is missing: run \`znoded init DIR --update --program CHECKOUT\`, and install its znoded.tar"
python=$(command -v "$VENV/bin/python" || command -v /usr/bin/python3 || echo python3)
"$python" -ISc 'import tomllib' 2>/dev/null || fail "znoded needs Python 3.11 or later; make $VENV with one"

# ---- Check, and make the plan. The playbook reads its words.

plan='' state=stopped installed='' wanted=$(configuration | show settings)
! systemctl is-active --quiet znoded || state=running
if [ -n "$source" ] && ! sha256sum <"$source" | cmp -s - "$VENV/source.sha256"; then
    plan=" program"
else
    "$PROGRAM" check-config --file-only znoded.toml >/dev/null
fi
data=$(configuration | show data_dir) old_data=$data
if [ ! -e "$ETC/znoded.toml" ]; then
    mode=replace
else
    installed=$(show settings <"$ETC/znoded.toml") old_data=$(show data_dir <"$ETC/znoded.toml")
    check_bundle
    [ $mode != keys ] || data=$old_data
    [ $mode = keys ] || [ ! -e "$old_data/meta" ] || check_members
    [ $mode != update ] || check_hand_edits
    [ $mode != update ] || [ -e "$data/meta" ] || [ ! -e "$old_data/meta" ] ||
        refuse "The data is in $old_data, and this bundle names $data. Stop the server, and move it first."
fi
if [ -n "$data" ] && grep -qsE '^(cell [0-9a-f]|seed )' "$data/meta"; then
    state="$state, has data"
    [ -z "$backup" ] || backup_checksum | cmp -s - "$RECORD/restored" ||
        fail "$NAME has data in $data, so nothing was restored. To replace it, stop all members and move it away."
    [ -z "$backup" ] || echo "$NAME was restored from this backup before, and keeps the data that it has now." >&2
elif [ "${NAME%-*}" = member ]; then
    if [ -n "$backup" ]; then plan="$plan restore"; elif [ "$state" = stopped ]; then check_empty_start; fi
fi
changed=$(plain_files | while read -r file; do is_installed "$file" || echo "$file"; done)
[ -z "$changed" ] || plan="$plan files"
if ! configuration | cmp -s - "$ETC/znoded.toml"; then
    [ $mode != keys ] && plan="$plan configuration" ||
        echo "$ETC/znoded.toml differs from the bundle's, and stays; --update installs that."
fi
if ! cmp -s znoded.service "$UNIT"; then
    if [ $mode = replace ] || [ ! -e "$UNIT" ] || { [ $mode = update ] && cmp -s "$UNIT" "$RECORD/znoded.service"; }; then
        plan="$plan unit"
    elif [ $mode = update ]; then
        echo "warning: $UNIT was edited by hand, and stays; delete it to get the bundle's." >&2
    fi
fi
if [ $mode != keys ] && { will program || will unit || [ "$wanted" != "$installed" ] || [ -e "$RECORD/restart" ]; }; then
    plan="$plan restart"
fi
if $dry_run; then
    echo "$NAME: $state; changes:${plan:- none}"
    exit
fi

# ---- Install.

if will program; then
    install_program
    "$PROGRAM" check-config --file-only znoded.toml >/dev/null
fi
[ -e "$LINK" ] || { mkdir -p "${LINK%/*}" && ln -sf "$PROGRAM" "$LINK"; } || echo "warning: $PROGRAM is not on the PATH" >&2
id znoded >/dev/null 2>&1 || useradd --system --user-group --home-dir "$STATE" --shell /usr/sbin/nologin znoded
install -d -m 755 "$ETC" "$RECORD"
! will restore || restore
! will restart || touch "$RECORD/restart"
plain_files | while read -r file; do
    case $file in
        ca.crl) put_list ;;
        *) put "$file" <"$file" ;;
    esac
    case $file in ca.crt | metrics-clients.crt) cp "$file" "$RECORD" ;; esac
done
! will unit || install -m 644 znoded.service "$UNIT"
! cmp -s znoded.service "$UNIT" || cp znoded.service "$RECORD"
if will configuration; then
    [ ! -e "$ETC/znoded.toml" ] || show members <"$ETC/znoded.toml" >>"$RECORD/members"
    show members <znoded.toml >>"$RECORD/members"
    if [ -e "$ETC/znoded.toml" ] && ! last_configuration | cmp -s - "$ETC/znoded.toml"; then
        put znoded.toml.edited <"$ETC/znoded.toml"
        echo "The edited configuration is kept as $ETC/znoded.toml.edited."
    fi
    configuration | put znoded.toml
fi
! configuration | cmp -s - "$ETC/znoded.toml" || configuration | put installed/znoded.toml

systemctl daemon-reload
systemctl enable --quiet znoded
sync --file-system "$ETC"
if [ $mode = update ] && will restart; then
    check_paths
    systemctl stop znoded
fi
if systemctl is-active --quiet znoded; then
    echo "$NAME is running, and uses these certificates for new connections."
    [ $mode != replace ] || echo "To apply the configuration, run this on one machine at a time: systemctl restart znoded"
elif check_paths && systemctl start znoded; then
    rm -f "$RECORD/restart"
    echo "$NAME is running, and starts at boot. Its log: journalctl -u znoded"
else
    journalctl --no-pager --lines=20 --unit=znoded >&2
    fail "$NAME does not start. systemd keeps trying; correct the cause above."
fi
