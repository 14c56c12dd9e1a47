"""Which secret and which TLS members and proxies use with each other, for each key and beside what overrides it."""

from dataclasses import replace
from functools import partial
from itertools import product

import pytest

from tests.access.handshakes import handshake
from tests.support.pki import Pki
from znoded.access.peer_credentials import cluster_secret, is_unprotected, peer_tls, proxy_access
from znoded.config import parse
from znoded.config.tls_tables import CellTlsConfig
from znoded.net import reloaded

DEFAULTS = parse({})
TLS = CellTlsConfig(certificate="own.pem", ca="ca.crt")


def configured(proxy=(), **cluster):
    return replace(DEFAULTS, cluster=replace(DEFAULTS.cluster, **cluster), proxy=replace(DEFAULTS.proxy, **dict(proxy)))


def test_a_port_is_unprotected_if_other_machines_reach_it_without_a_secret_or_a_certificate():
    remote = "tcp:2888", "tcp:2888:interface=192.0.2.1"
    local = "tcp:2888:interface=127.0.0.2", "tcp:2888:interface=localhost", "unix:/run/peer.sock"
    weak = {}, {"tls": replace(TLS, client_auth="want")}, {"tls": replace(TLS, port_unification=True)}
    strong = {"secret": "s"}, {"secret_file": "s"}, {"tls": TLS}
    for endpoint, keys in product(remote + local, weak + strong):
        assert is_unprotected(configured(**keys), endpoint) == (endpoint in remote and keys in weak), (endpoint, keys)


def test_a_proxys_file_overrides_the_clusters_file_which_overrides_the_inline_secret(tmp_path, monkeypatch):
    monkeypatch.setattr(reloaded, "CHECK_INTERVAL_S", 0)
    for name in "cp":
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(name * 40)
    for inline, cluster, proxy in product(("", "i"), ("", "c"), ("", "p")):
        cluster_file, proxy_file = (str(tmp_path / name) if name else None for name in (cluster, proxy))
        config = configured({"secret_file": proxy_file}, secret=inline * 40 or None, secret_file=cluster_file)
        secrets = cluster_secret(config), proxy_access(lambda config=config: config, None).secret
        assert [bytes(each).decode() for each in secrets] == [
            (cluster or inline) * 40,
            (proxy or cluster or inline) * 40,
        ]
    (tmp_path / "p").write_text("n" * 50)
    assert list(map(bytes, secrets)) == [b"c" * 40, b"n" * 50]


def test_a_secret_that_cannot_be_read_is_named_by_its_key(tmp_path):
    keys = {"secret_file": str(tmp_path / "gone")}
    for table, config in ("proxy", configured(keys)), ("cluster", configured(**keys)):
        with pytest.raises(ValueError, match=f"{table}.secret_file .*gone"):
            proxy_access(lambda config=config: config, None)


def test_the_hosts_of_proxies_count_only_where_certificates_are_asked_for():
    tables = None, *(replace(TLS, client_auth=each) for each in ("none", "want", None))
    doors = [proxy_access(partial(configured, {"hosts": ("p1",)}, tls=each), "proxies") for each in tables]
    assert [door.hosts for door in doors] == [(), (), ("p1",), ("p1",)]
    assert {door.proxies for door in doors} == {"proxies"}


def test_each_key_of_the_clusters_table_reaches_the_peer_links(tmp_path):
    pki = Pki(tmp_path)
    table = CellTlsConfig(certificate=str(pki.issue("own").pem), ca=str(pki.ca))
    names = "dial_plain", "port_unification", "verify_hosts", "verify_incoming_hosts"
    for chosen in names:
        keys = {name: name == chosen for name in names}
        tls = peer_tls(replace(table, **keys))
        assert [tls.client is None, tls.accepts_plain, tls.verify_hosts, tls.verify_incoming_hosts] == [*keys.values()]
    assert (tls.client, peer_tls(table).verify_hosts) == (tls.server, None)
    assert ["TLSv" in handshake(tls.server, each) for each in (pki.issue("peer"), None)] == [True, False]
