"""What a caller must prove, by the client ports and by where the caller comes from."""

import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509
from OpenSSL.crypto import X509

from znoded.access.client_certificates import client_identities
from znoded.access.requirements import (
    inspect_sockets,
    needs_known_address,
    requirements,
    requirements_at,
    why_api_is_closed,
)
from znoded.common.certificates import certificate_pem, issue
from znoded.config import AuthConfig, Config
from znoded.config.inherited import InheritedConfig
from znoded.config.reach import Reach, reach_of
from znoded.config.schema import ApiConfig, ClientConfig, ClusterConfig, MemberConfig
from znoded.config.tls_tables import CellTlsConfig, ServerTlsConfig, TlsConfig
from znoded.tree.acl import SUPER

PRIVATE, PUBLIC, LOOPBACK = "unix:/znoded.sock:mode=660", "unix:/znoded.sock", "tcp:2181:interface=127.0.0.1"
FILES = {"certificate": "a.pem", "client_ca": "ca.pem"}
NEED, WANT = (TlsConfig(listen=("tcp:2281",), client_auth=mode, **FILES) for mode in ("need", "want"))
NOTHING, CERTIFICATE, SOCKET = (False, False), (False, True), (True, False)


@pytest.mark.parametrize(
    ("client", "by_private_socket", "by_socket", "by_loopback", "by_network"),
    [
        (ClientConfig(), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig((LOOPBACK,)), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig((PUBLIC,)), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig((PRIVATE,)), NOTHING, SOCKET, SOCKET, SOCKET),
        (ClientConfig((PRIVATE, LOOPBACK)), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig(("systemd:domain=UNIX:index=0",)), NOTHING, SOCKET, SOCKET, SOCKET),
        (ClientConfig(("systemd:domain=INET:index=0",)), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig((), tls=NEED), CERTIFICATE, CERTIFICATE, CERTIFICATE, CERTIFICATE),
        (ClientConfig((), tls=WANT), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig(tls=NEED), NOTHING, NOTHING, NOTHING, NOTHING),
        (ClientConfig((LOOPBACK,), tls=NEED), NOTHING, NOTHING, NOTHING, CERTIFICATE),
        (ClientConfig((PUBLIC,), tls=NEED), NOTHING, NOTHING, CERTIFICATE, CERTIFICATE),
        (ClientConfig((PRIVATE,), tls=NEED), NOTHING, CERTIFICATE, CERTIFICATE, CERTIFICATE),
        (ClientConfig(tls_offloaded=True), CERTIFICATE, CERTIFICATE, CERTIFICATE, CERTIFICATE),
    ],
)
def test_a_port_counts_for_the_callers_who_can_reach_it(client, by_private_socket, by_socket, by_loopback, by_network):
    def needed(endpoint, host=None):
        transport = SimpleNamespace(getHost=lambda: SimpleNamespace(host=host) if host else object())
        return requirements_at(Config(client=client), [endpoint], transport)[:2]

    found = needed(PRIVATE), needed(PUBLIC), needed("tcp:80", "::1"), needed("tcp:80", "192.0.2.1")
    assert found == (by_private_socket, by_socket, by_loopback, by_network)


def test_a_directory_can_make_a_socket_private():
    for mode, reach in (0o755, Reach.SOCKET), (0o750, Reach.PRIVATE_SOCKET):
        with tempfile.TemporaryDirectory(dir="/tmp") as directory:
            Path(directory).chmod(mode)
            Path(directory, "run").mkdir(0o755)
            assert reach_of(f"unix:{directory}/run/socket") == reach
    assert reach_of("unix:/no/such/directory/socket") == Reach.PRIVATE_SOCKET


def test_one_of_the_required_schemes_is_enough_and_every_caller_has_an_address():
    needed = requirements(Config(auth=AuthConfig(require=("x509", "sasl"))))
    assert not needed.why_not([(b"ip", b"::1"), (b"sasl", b"app")])
    assert "x509 or sasl" in needed.why_not([(b"ip", b"::1"), SUPER])
    assert not any(requirements(Config(auth=AuthConfig(require=("sasl", "ip")))))


@pytest.mark.parametrize(
    ("client", "api", "remedy"),
    [
        (ClientConfig(), ApiConfig("tcp:2380"), ""),
        (ClientConfig((), tls=NEED), ApiConfig(), ""),
        (ClientConfig((), tls=NEED), ApiConfig("tcp:2380"), "api.tls_offloaded"),
        (ClientConfig((), tls=NEED), ApiConfig("tcp:2380", tls=ServerTlsConfig(certificate="a.pem")), "client_ca"),
        (ClientConfig((), tls=NEED), ApiConfig("tcp:2380", tls=ServerTlsConfig(**FILES)), ""),
        (ClientConfig((), tls=NEED), ApiConfig("tcp:2380", tls_offloaded=True), ""),
        (ClientConfig((PRIVATE,)), ApiConfig("tcp:2380", tls_offloaded=True), "unix:PATH"),
        (ClientConfig((PRIVATE,)), ApiConfig(PRIVATE), ""),
    ],
)
def test_an_api_that_cannot_check_the_requirements_names_the_remedy(client, api, remedy):
    why = why_api_is_closed(Config(client=client, api=api))
    assert remedy in why
    assert bool(why) == bool(remedy)


def test_a_load_balancer_is_no_remedy_where_clients_need_an_x509_identity():
    auth = AuthConfig(require=("x509",))
    why = why_api_is_closed(Config(client=ClientConfig((), tls=NEED), api=ApiConfig("tcp:2380"), auth=auth))
    assert ("client_ca" in why, "tls_offloaded" in why) == (True, False)


def test_a_proxy_takes_a_certificate_if_its_chain_leads_to_a_ca_of_the_members():
    until = datetime.now(UTC) + timedelta(days=1)
    root, other = (issue(name, None, x509.BasicConstraints(True, None), until=until) for name in ("root", "other"))
    middle = issue("middle", root, x509.BasicConstraints(True, None), until=until)
    chain = [X509.from_cryptography(each[0]) for each in (issue("app", middle, until=until), middle)]
    handle = SimpleNamespace(chain=chain, get_peer_cert_chain=lambda: chain[1:])
    transport = SimpleNamespace(getPeerCertificate=lambda: chain[0], getHandle=lambda: handle)
    for cas, counts in ([], True), ([middle], True), ([other, root], True), ([other], False):
        config = InheritedConfig(inherited_cas=tuple(certificate_pem(each[0]).decode() for each in cas))
        assert client_identities(transport, config) == ((b"x509", b"CN=app"),) * counts


def test_no_request_reads_the_directories_of_a_socket(tmp_path, monkeypatch):
    config = Config(client=ClientConfig((f"unix:{tmp_path}/socket",)))
    inspect_sockets(config)
    with monkeypatch.context() as patched:
        patched.setattr("znoded.config.reach.os", None)
        assert requirements(config).private_socket


NEEDS_LOGIN = {"auth": AuthConfig(require=("sasl",))}
CERTIFICATE_PORT = TlsConfig(listen=("tcp:2281",), certificate="own.pem", client_ca="ca.crt")
PEER_FILES = {"certificate": "own.pem", "ca": "ca.crt"}


@pytest.mark.parametrize(
    ("clients", "peers", "is_needed"),
    [
        ({}, {}, False),
        ({"auth": AuthConfig(require=("ip",))}, {}, False),
        (NEEDS_LOGIN, {}, True),
        ({"client": ClientConfig(listen=(), tls=CERTIFICATE_PORT)}, {}, True),
        ({"client": ClientConfig(tls=CERTIFICATE_PORT)}, {}, False),
        ({"client": ClientConfig(tls_offloaded=True)}, {}, True),
        ({"client": ClientConfig(listen=("unix:/run/znoded.sock:mode=660",))}, {}, True),
        (NEEDS_LOGIN, {"secret": "shared by the members"}, False),
        (NEEDS_LOGIN, {"tls": CellTlsConfig(**PEER_FILES)}, False),
        (NEEDS_LOGIN, {"tls": CellTlsConfig(**PEER_FILES, port_unification=True)}, True),
        (NEEDS_LOGIN, {"tls": CellTlsConfig(**PEER_FILES, client_auth="none")}, True),
    ],
)
def test_an_empty_server_needs_a_known_address_if_only_clients_prove_something(clients, peers, is_needed):
    cluster = ClusterConfig(members={1: MemberConfig("zk1.example:2888")}, **peers)
    assert needs_known_address(Config(cluster=cluster, **clients)) is is_needed
