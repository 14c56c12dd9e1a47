"""Protective settings without effect: which refuse the start, and which get a warning."""

import os

import pytest

from tests.config.files import FILES, written
from tests.config.messages import check_problems, match
from znoded.config import parse
from znoded.config.protections import protection_warnings

pytestmark = pytest.mark.usefixtures("workdir")
MEMBERS, PROXY = {"cluster.members.1.peer": "127.0.0.1:2888"}, {"proxy.upstream": ["a:1"]}
HOSTS = {"proxy.hosts": ["proxy1"]}
PEERS = {"certificate": "own.pem", "ca": "ca.pem"}
NO_CLIENT_AUTH = PEERS | {"client_auth": "none"}
CLIENTS = {"certificate": "own.pem", "client_ca": "ca.pem"}


def check_warnings(rows):
    for keys, *expected in rows:
        assert match(protection_warnings(parse({}, keys)), expected), keys


def cells(first, second):
    return {
        "proxy.default_cell": "a",
        "proxy.cells": {"a": {"upstream": ["a:1"], **first}, "b": {"upstream": ["b:1"], **second}},
    }


def test_proxy_hosts_need_certificates_or_a_secret():
    fed, also_fed, secret = {"listen": ":71"}, {"listen": ":72"}, {"secret_file": "secret"}
    secrets = {"cluster.secret": "a" * 16}, {"cluster.secret_file": "secret"}, {"proxy.secret_file": "secret"}
    for keys in [
        MEMBERS,
        MEMBERS | {"cluster.tls": NO_CLIENT_AUTH},
        {"proxy.listen": ":2889"},
        cells(fed, secret),
        cells(fed | secret, also_fed),
        cells(fed, also_fed | {"tls": NO_CLIENT_AUTH}) | {"cluster.tls": PEERS},
    ]:
        check_problems([(keys,), (keys | HOSTS, "proxy.hosts")])
        check_warnings((keys | HOSTS | each, "proxy.hosts") for each in secrets)
    check_warnings(
        [
            (HOSTS | cells(fed | secret, {}), "proxy.hosts"),
            (HOSTS | cells(fed | {"tls": PEERS}, {}),),
            (HOSTS | cells(fed, {}) | {"cluster.tls": PEERS},),
            (HOSTS | MEMBERS | {"cluster.tls": PEERS | {"client_auth": "want"}},),
            (HOSTS | MEMBERS | PROXY,),
            (HOSTS,),
        ]
    )


def test_client_tls_needs_a_port():
    unused = {"client.tls": CLIENTS | {"listen": []}}
    check_problems(
        [
            (unused, "client.tls.listen"),
            (unused | {"client.listen": []}, "client.listen"),
            (unused | {"client.tls.port_unification": True},),
        ]
    )


def test_what_the_file_itself_leaves_open_is_a_warning():
    pinned = MEMBERS | {"cluster.tls": PEERS | {"verify_hosts": True}}
    check_warnings(
        [
            *(
                ({f"{name}.tls": CLIENTS | {"client_auth": "none"}}, f"{name}.tls.client_ca")
                for name in ("admin", "api", "metrics")
            ),
            ({"client.tls": CLIENTS | {"client_auth": "none", "listen": [":2281"]}}, "client.tls.client_ca"),
            (
                {
                    "api.tls": CLIENTS | {"client_auth": "want"},
                    "admin.tls.certificate": "own.pem",
                    "cluster.tls": NO_CLIENT_AUTH,
                },
            ),
            (pinned,),
            (pinned | {"cluster.tls.client_auth": "want"}, "cluster.tls.verify_hosts"),
            (pinned | {"cluster.tls.port_unification": True}, "cluster.tls.verify_hosts"),
            (pinned | {"cluster.tls.port_unification": True} | PROXY,),
            *(({"auth.require": ["sasl", scheme]}, f"auth.require: {scheme}") for scheme in ("ip", "digest")),
            ({"auth.require": ["sasl", "x509"], "api.tls": CLIENTS},),
        ]
    )


def test_proxies_should_not_have_the_secret_of_the_members():
    same = {"cluster.secret_file": "secret", "proxy.secret_file": "copy"}
    inline = {"cluster.secret": FILES["secret"]}
    with written({"copy": f"\ufeff{FILES['secret']}\r\n"}):
        check_warnings(
            [
                (MEMBERS | same, "proxy.secret_file"),
                (MEMBERS | inline | {"proxy.secret_file": "copy"}, "proxy.secret_file"),
                (MEMBERS | inline | {"proxy.secret_file": "other-secret"},),
                (MEMBERS | inline,),
                (MEMBERS | {"proxy.secret_file": "copy"},),
                (MEMBERS | same | PROXY,),
                (same,),
                (MEMBERS | same | {"proxy.secret_file": "other-secret"},),
            ]
        )
        config = parse({}, MEMBERS | same)
        os.truncate("copy", 0)
        assert list(protection_warnings(config)) == []
