#!/usr/bin/env bash
# Release: 0.7.0
# Needs: ports
# A running server follows a revocation and a new CA. Key stores keep the legacy encoding until it is turned off.
set -euo pipefail
exits_with() { local status=0; "${@:2}" || status=$?; test "$status" = "$1"; }
reads() { znoded ls / --timeout "${2:-120}" --tls-ca pki/ca.crt --tls-cert "$1.crt" --tls-key "$1.key"; }
wait_for() { until "$@"; do kill -0 "$server"; sleep 0.5; done; }
# The bytes are the OID of pbeWithSHAAnd3-KeyTripleDES-CBC.
is_legacy() { [[ $(od -An -v -tx1 "$1" | tr -d ' \n') = *2a864886f70d010c0103* ]]; }
read -r client_port admin_port _ <<< "$FREE_PORTS"
export ZNODED_HOSTS=127.0.0.1:$client_port

znoded certs pki --hosts 127.0.0.1 --clients app,leaked --pkcs12
exits_with 1 is_legacy pki/app.p12
cp -R pki old
znoded certs pki --legacy-pkcs12
is_legacy pki/app.p12
cmp {old,pki}/app.key
cmp {old,pki}/app.password
cat > znoded.toml << END
data_dir = "data"
admin = {listen = "127.0.0.1:$admin_port", edit = true}
client.listen = []
[client.tls]
listen = ["$ZNODED_HOSTS"]
certificate = "pki/member-1.crt"
private_key = "pki/member-1.key"
client_ca = "pki/ca.crt"
END
znoded check-config --strict znoded.toml
znoded serve --config znoded.toml &
server=$!
wait_for znoded status --strict --profile znoded.toml

reads old/leaked
znoded certs pki --revoke leaked
test -s pki/ca.crl
wait_for exits_with 1 reads old/leaked 10
znoded certs pki --renew --clients leaked
reads pki/leaked

znoded certs pki --new-ca trust
test "$(grep -c 'BEGIN CERTIFICATE' pki/ca.crt)" = 2
znoded certs pki --new-ca sign
exits_with 1 cmp {old,pki}/app.key
wait_for reads pki/app 10
reads old/app
znoded certs pki --new-ca finish
wait_for exits_with 1 reads old/app 10
reads pki/app
is_legacy pki/app.p12
znoded certs pki --no-legacy-pkcs12
exits_with 1 is_legacy pki/app.p12
