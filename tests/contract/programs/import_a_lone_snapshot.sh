# Page: migrate/offline.md
# A snapshot without its logs is imported with --accept-partial, and then served.
set -euo pipefail
read -r client_port admin_port _ <<<"$FREE_PORTS"
export ZNODED_HOSTS=127.0.0.1:$client_port

serve() {
    znoded serve --client "$ZNODED_HOSTS" --admin "127.0.0.1:$admin_port" "$@" &
    until znoded ls / >/dev/null 2>&1; do kill -0 $!; done
}

serve --data-dir first
znoded create /colour blue
kill $! && wait $!
znoded export exported --data-dir first
mkdir nightly
cp exported/version-2/snapshot.* nightly

znoded import nightly --data-dir second --accept-partial
serve --data-dir second
[ "$(znoded get /colour)" = blue ]
kill $! && wait $!
