"""Keys that are each valid alone, and which of them are refused together."""

from itertools import combinations

import pytest

from tests.config.files import SUPER_DIGEST
from tests.config.messages import check_problems

pytestmark = pytest.mark.usefixtures("workdir")
MEMBERS = {"member": 5, **{f"cluster.members.{n}.peer": f"zk{n}:288{n}" for n in (3, 5, 7)}}
OWN, CA = {"certificate": "own.pem"}, {"client_ca": "ca.pem"}
TLS_TABLES = {
    "client.tls": OWN | {"listen": ["tcp:2281"]},
    **dict.fromkeys(("admin.tls", "metrics.tls", "api.tls"), OWN),
    "cluster.tls": OWN | {"ca": "ca.pem"},
}
USERS, KERBEROS = {"auth.sasl_users.a": "b"}, {"auth.kerberos.keytab": "zk.keytab"}


def tls(table, **keys):
    return {table: TLS_TABLES[table] | keys}


def test_timeouts_and_sizes():
    sizes = {"limits.frame_bytes": 14_670_064}
    check_problems(
        [
            ({"tick_ms": 300, "limits.session_timeout_min_ms": 6000},),
            ({"tick_ms": 300, "limits.session_timeout_min_ms": 6001}, "limits.session_timeout_min_ms: 6001 6000"),
            ({"tick_ms": 300, "limits.session_timeout_max_ms": 599}, "limits.session_timeout_min_ms: 600 599"),
            ({"cluster.heartbeat_ms": 70, "cluster.election_ms": 280},),
            ({"cluster.heartbeat_ms": 70, "cluster.election_ms": 279}, "cluster.election_ms: 279 280 4"),
            (sizes | {"limits.identity_bytes_per_connection": 10_001},),
            (MEMBERS | sizes | {"limits.identity_bytes_per_connection": 10_000},),
            (
                MEMBERS | sizes | {"limits.identity_bytes_per_connection": 10_001},
                "limits.frame_bytes: 14670064 14680064",
            ),
        ]
    )


def test_members():
    def lines(changes):
        return MEMBERS | {f"cluster.members.{key}": value for key, value in changes.items()}

    check_problems(
        [
            (MEMBERS | {"member": 4}, "member: 4 3 5 7"),
            (lines({"0.peer": "a:1", "254.peer": "a:2"}),),
            *((lines({f"{n}.peer": "a:1"}), f"cluster.members.{n}: {n} 0 254") for n in ("255", "03", "-1", "a")),
            (lines({"8.client": "a:1"}), "cluster.members.8.peer: [cluster.members.8]"),
            (lines({f"{'9' * 5000}.peer": "a:1"}), f"cluster.members.{'9' * 5000}"),
            (lines({"8": 17}), "cluster.members.8: 17 [cluster.members.8]"),
            ({"cluster.members": []}, "cluster.members: [cluster.members.1]"),
            (lines({"3.role": "learner", "5.role": "learner"}),),
            (lines({f"{n}.role": "learner" for n in (3, 5, 7)}), "cluster.members.3.role: learner voter"),
            (lines({"5.peer": "0.0.0.0:2885", "3.client": "0.0.0.0:2181", "7.client": "0.0.0.0:2181"}),),
            (lines({"7.peer": "[::]:2887"}), "cluster.members.7.peer: [::]:2887"),
            (lines({"7.peer": "ZK3:2883"}), "cluster.members.7.peer: ZK3:2883 cluster.members.3.peer"),
            (lines({"3.client": "a:1", "7.client": "a:1"}), "cluster.members.7.client: a:1 cluster.members.3.client"),
            (lines({"7.client": "0.0.0.0:2887"}), "cluster.members.7.client: cluster.members.7.peer"),
        ]
    )


def test_no_two_listeners_share_a_port():
    listeners = {
        "client.listen[1]": {"client.listen": ["unix:a", ":77"]},
        "client.tls.listen[0]": tls("client.tls", listen=[":77"]),
        "cluster.listen": MEMBERS | {"cluster.listen": ":77"},
        **{f"{name}.listen": {f"{name}.listen": ":77"} for name in ("admin", "metrics", "api", "proxy")},
    }
    check_problems((listeners[a] | listeners[b], f"{b}: tcp:77 {a}") for a, b in combinations(listeners, 2))
    check_problems(
        [
            (MEMBERS | {"api.listen": ":2885"}, "api.listen: cluster.members.5.peer"),
            (MEMBERS | {"api.listen": ":2885", "proxy.upstream": ["a:1"]},),
            ({"cluster.listen": ":2181"},),
            ({"client.listen": []}, "client.listen"),
            ({"client.listen": [], **tls("client.tls")},),
        ]
    )


def test_listeners_collide_on_one_interface_or_on_all():
    colliding = "a.b:1 a.b:1", "a.b:1 :1", "0.0.0.0:1 a.b:1", "[::1]:1 tcp6:1", "tcp:1:backlog=5:a.b tcp:1:a.b"
    apart = "a.b:1 c.d:1", ":1 :2", ":0 :0", "0.0.0.0:1 [::1]:1", "[::]:1 127.0.0.1:1", "unix:1 :1 stdio"
    check_problems(({"client.listen": each.split()}, "client.listen[1]") for each in colliding)
    check_problems(({"client.listen": each.split()},) for each in apart)


def test_the_keys_of_each_tls_table():
    old, new = ["TLS_RSA_WITH_AES_128_CBC_SHA"], ["TLS_AES_128_GCM_SHA256"]
    for at in TLS_TABLES:
        trusting = {} if at == "cluster.tls" else CA
        check_problems(
            [
                (tls(at, certificate="ca.pem"), f"{at}.certificate: ca.pem"),
                (tls(at, certificate="ca.pem", private_key="key.pem"),),
                (tls(at, certificate="store.p12"),),
                (tls(at, private_key="encrypted.pem", ca_password="a"), f"{at}.private_key"),
                *(
                    (tls(at, private_key="encrypted.pem", **{name: "secret"}),)
                    for name in ("password", "password_file")
                ),
                (tls(at, protocols=[]), f"{at}.protocols: [] TLSv1.2 TLSv1.3"),
                (tls(at, cipher_suites=[]), f"{at}.cipher_suites"),
                (tls(at, protocols=["TLSv1.3"], cipher_suites=old), f"{at}.cipher_suites: {old[0]} TLSv1.3"),
                (tls(at, protocols=["TLSv1.2"], cipher_suites=new), f"{at}.cipher_suites"),
                (tls(at, protocols=["TLSv1.2"], cipher_suites=old, crl="secret", client_auth="want", **trusting),),
            ]
        )
    check_problems(
        [
            *((tls("api.tls", client_auth=each), "api.tls.client_auth: client_ca") for each in ("need", "want")),
            (tls("api.tls", crl="secret"), "api.tls.crl: client_ca"),
            (tls("api.tls", crl_distribution_points=True), "api.tls.crl: client_ca"),
            (tls("cluster.tls", dial_plain=True), "cluster.tls.dial_plain: port_unification"),
            (tls("cluster.tls", dial_plain=True, port_unification=True),),
        ]
    )


def test_an_endpoint_with_its_own_tls(ssl_endpoint):
    check_problems(
        [
            *(
                (tls(f"{name}.tls") | {f"{name}.listen": ssl_endpoint}, f"{name}.listen: [{name}.tls]")
                for name in ("admin", "metrics", "api")
            ),
            (tls("cluster.tls") | tls("admin.tls") | {"cluster.listen": ssl_endpoint, "api.listen": ssl_endpoint},),
            (
                {"client.listen": ["a.b:2443", "c.d:2443", f"{ssl_endpoint}:interface=c.d"]},
                "client.listen[2]: client.listen[1]",
            ),
        ]
    )


def test_one_of_the_required_logins_of_clients_must_be_possible():
    for keys, possible in [
        (tls("client.tls") | tls("api.tls") | tls("admin.tls", **CA), ""),
        (USERS, "sasl"),
        (KERBEROS, "sasl"),
        (tls("client.tls", **CA), "x509"),
        (tls("api.tls", **CA), "x509"),
    ]:
        for required, needed in (["sasl"], "auth.sasl_users"), (["x509"], "TLS"), (["sasl", "x509"], "SASL TLS"):
            check_problems(
                [(keys | {"auth.require": required}, *[f"auth.require: {needed}"] * (possible not in required))]
            )


def test_each_required_login_of_the_admin_listener_must_be_possible():
    needs = {"digest": "auth.super_digest", "sasl": "auth.sasl_users", "kerberos": "auth.kerberos", "x509": "admin.tls"}
    check_problems(
        (
            keys | {"admin.require": [*needs, "token"]},
            *(f"admin.require: {name} {needs[name]}" for name in needs if name != possible),
        )
        for keys, possible in [
            (tls("admin.tls") | tls("client.tls", **CA), ""),
            (tls("admin.tls", client_auth="none", **CA), ""),
            (tls("admin.tls", client_auth="want", **CA), "x509"),
            ({"auth.super_digest": SUPER_DIGEST}, "digest"),
            ({"admin.digest_users": [SUPER_DIGEST]}, "digest"),
            (USERS, "sasl"),
            (KERBEROS, "kerberos"),
        ]
    )


def test_keys_that_could_not_work():
    check_problems(
        [
            ({"admin.digest_users": [SUPER_DIGEST], "admin.require": ["token"]}, "admin.digest_users: admin.require"),
            ({"cluster.secret": "a" * 16, "cluster.secret_file": "secret"}, "cluster.secret: cluster.secret_file"),
            ({"audit.file": "a"}, "audit.file: audit.enabled"),
            ({"audit.file": "a", "audit.enabled": True},),
            (
                {"auth.kerberos": {"keytab": "secret", "auth_to_local": "x"}},
                "auth.kerberos.keytab: secret",
                "auth.kerberos.auth_to_local: x",
            ),
        ]
    )
