"""Protective settings without effect, and what makes a proxy laxer than its cluster."""

import json

import pytest

from tests.support.pki import Pki
from znoded.config import ConfigError, parse
from znoded.config.inherited import inherit, settings_of
from znoded.config.laxness import laxer_than
from znoded.config.protections import protection_warnings
from znoded.config.proxy_file import parse_proxy

MEMBERS = {"cluster.members": {"1": {"peer": "127.0.0.1:2888"}}}
HOSTS = {"proxy.hosts": ["proxy1"]}
SECRET = {"cluster.secret": "0123456789abcdef"}


@pytest.fixture
def files(tmp_path):
    pki = Pki(tmp_path)
    own, ca = str(pki.issue("own").pem), str(pki.ca)
    return {"certificate": own, "ca": ca}, {"certificate": own, "client_ca": ca, "listen": ["tcp:2281"]}


def verdict(keys):
    """The keys that are refused, and those with a warning."""
    try:
        return [], [line.partition(":")[0] for line in protection_warnings(parse({}, keys))]
    except ConfigError as error:
        return [problem.key for problem in error.problems], []


def test_proxy_hosts_need_certificates_or_a_secret(files):
    peers, _ = files
    unasked = {"cluster.tls": peers | {"client_auth": "none"}}
    for keys in MEMBERS, MEMBERS | unasked, {"proxy.listen": "tcp:2889"}:
        assert verdict(keys | HOSTS) == (["proxy.hosts"], [])
        assert verdict(keys | HOSTS | SECRET) == ([], ["proxy.hosts"])
    for keys in MEMBERS | {"cluster.tls": peers}, {}, MEMBERS | {"proxy.upstream": ["a:1"]}:
        assert verdict(keys | HOSTS) == ([], [])


def test_client_tls_needs_a_port(files):
    unused = files[1] | {"listen": []}
    assert verdict({"client.tls": unused}) == (["client.tls.listen"], [])
    assert verdict({"client.tls": unused | {"port_unification": True}}) == verdict({"client.tls": files[1]}) == ([], [])


def test_what_the_file_itself_leaves_open_is_a_warning(files, tmp_path):
    peers, clients = files
    (secret := tmp_path / "secret").write_text("0123456789abcdef")
    secret.chmod(0o600)
    cases = {
        "client.tls.client_ca": {"client.tls": clients | {"client_auth": "none"}},
        "cluster.tls.verify_hosts": MEMBERS | {"cluster.tls": peers | {"verify_hosts": True, "client_auth": "want"}},
        "auth.require": {"auth.require": ["ip"]},
        "proxy.secret_file": MEMBERS | {"cluster.secret_file": str(secret), "proxy.secret_file": str(secret)},
    }
    assert {key: verdict(keys) for key, keys in cases.items()} == {key: ([], [key]) for key in cases}


def laxer(cluster, proxy):
    settings = json.loads(json.dumps(settings_of(parse({}, cluster))))
    config, own_keys, _ = parse_proxy({}, {"proxy.upstream": ["a:1"], **proxy}, "a test")
    return laxer_than(inherit(config, own_keys, settings), settings)


@pytest.mark.parametrize(
    ("key", "strict", "lax"),
    [
        ("auth.skip_acl", False, True),
        ("auth.require", ["digest"], []),
        ("auth.require", ["digest"], ["digest", "ip"]),
        ("auth.ensemble_names", ["production"], []),
        ("auth.superusers", ["sasl:a"], ["sasl:a", "sasl:b"]),
        ("audit.enabled", True, False),
        ("words.allow", ["ruok"], ["*"]),
    ],
)
def test_only_a_laxer_value_of_a_proxy_counts(key, strict, lax):
    assert laxer({key: strict}, {key: lax}) == [key]
    assert laxer({key: lax}, {key: strict}) == laxer({key: strict}, {}) == laxer({key: lax}, {}) == []


def test_a_proxy_is_laxer_where_its_ports_lack_what_the_cluster_s_have(files):
    secured, local = {"client.tls": files[1], "client.listen": []}, {"client.listen": ["tcp:2181:interface=127.0.0.1"]}
    assert laxer(secured, local) == laxer(secured | local, {}) == ["TLS for clients", "client certificates"]
    assert laxer(secured, secured | {"client.tls": files[1] | {"client_auth": "want"}}) == ["client certificates"]
    assert laxer(secured, secured) == laxer(local, {}) == laxer({}, secured) == []
    assert laxer({"admin.require": ["token"]}, {}) == ["admin.require"]
