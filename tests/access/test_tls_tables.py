"""What the keys of a TLS table do to a handshake: stores, protocols, suites, client certificates, revocation."""

from __future__ import annotations

import http.server
import ssl
import threading
from functools import partial
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.internet.testing import AccumulatingProtocol, StringTransport

from tests.access.handshakes import handshake, server
from tests.support.pki import PASSWORD, Issued, Pki
from tests.support.waiting import wait_until
from znoded.access.tls import settings_of, with_tls
from znoded.common.key_files import Password
from znoded.config import ConfigError
from znoded.config.tls_tables import TLS_1_2_SUITES, ServerTlsConfig
from znoded.net.tls import transport as tls_transport
from znoded.net.tls.contexts import CIPHERS, TlsFilesError, TlsSettings


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


@pytest.mark.parametrize("form", [Issued.pkcs12, Issued.encrypted_pem])
def test_a_protected_key_opens_with_its_password_only(pki: Pki, tmp_path: Path, form) -> None:
    store = form(pki.issue("locked"))
    (tmp_path / "password").write_bytes(PASSWORD.encode() + b"\r\n")
    assert "TLSv1.3" in handshake(server(pki, certificate=store, password=PASSWORD))
    assert "TLSv1.3" in handshake(server(pki, certificate=store, password="old", password_file=tmp_path / "password"))
    with pytest.raises(TlsFilesError, match=store.name) as caught:
        server(pki, certificate=store, password="hunter2")
    assert "hunter2" not in str(caught.value)


def test_protocols_and_suites_narrow_what_is_agreed(pki: Pki) -> None:
    old = ssl.TLSVersion.TLSv1_2
    assert handshake(server(pki, protocols=["TLSv1.3"]), newest=old) == "refused"
    assert "TLSv1.2" in handshake(server(pki, protocols=["TLSv1.2"]))
    only_new = server(pki, cipher_suites=["TLS_CHACHA20_POLY1305_SHA256"])
    assert (handshake(only_new), handshake(only_new, newest=old)) == ("TLSv1.3 TLS_CHACHA20_POLY1305_SHA256", "refused")
    only_old = server(pki, cipher_suites=["TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"])
    assert handshake(only_old) == "TLSv1.2 ECDHE-ECDSA-AES128-SHA256"


def test_openssl_knows_every_suite_by_its_java_name(pki: Pki) -> None:
    connection = server(pki, cipher_suites=list(TLS_1_2_SUITES)).serverConnectionForTLS(None)
    assert len([name for name in connection.get_cipher_list() if not name.startswith("TLS_")]) == len(TLS_1_2_SUITES)


@pytest.mark.parametrize(
    ("mode", "anonymous", "stranger"), [("need", False, False), ("want", True, False), ("none", True, True)]
)
def test_client_auth(pki: Pki, tmp_path: Path, mode: str, anonymous: bool, stranger: bool) -> None:
    context = server(pki, client_ca=pki.ca, client_auth=mode)
    clients = pki.issue("ann"), None, Pki(tmp_path, "other").issue("eve")
    assert ["TLSv" in handshake(context, client) for client in clients] == [True, anonymous, stranger]


@pytest.mark.parametrize("encoding", [Encoding.PEM, Encoding.DER])
def test_a_revocation_counts_without_a_restart(pki: Pki, encoding: Encoding) -> None:
    clock, ann, bob = Clock(), pki.issue("ann"), pki.issue("bob")
    context = server(pki, clock.seconds, client_ca=pki.ca, crl=pki.crl)
    assert "TLSv" in handshake(context, ann)
    pki.revoke(ann, encoding=encoding)
    clock.advance(1)
    assert handshake(context, ann) == "the certificate of 'CN=ann' is revoked"
    assert "TLSv" in handshake(context, bob)
    assert handshake(context, pki.issue("old", days=-1)) == "the certificate of 'CN=old' has expired"


def test_a_list_that_is_overdue_or_forged_lets_nobody_in(pki: Pki, tmp_path_factory: pytest.TempPathFactory) -> None:
    namesake = Pki(tmp_path_factory.mktemp("namesake"))
    assert "no revocation list" in handshake(server(pki, client_ca=pki.ca, crl=namesake.crl), pki.issue("ann"))
    pki.revoke(days=-1)
    assert "list has expired" in handshake(server(pki, client_ca=pki.ca, crl=pki.crl), pki.issue("ann"))


def test_a_list_is_downloaded_for_trusted_certificates_only(pki: Pki, tmp_path: Path) -> None:
    requested_paths = []

    class Files(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            requested_paths.append(self.path)

    with http.server.HTTPServer(("127.0.0.1", 0), partial(Files, directory=tmp_path)) as web:
        threading.Thread(target=web.serve_forever, args=(0.01,), daemon=True).start()
        other = Pki(tmp_path, "other")
        pki.crl_url, other.crl_url = (f"http://127.0.0.1:{web.server_port}/{name}.crl" for name in ("ca", "other"))
        ann, bob = pki.issue("ann"), pki.issue("bob")
        pki.revoke(bob)
        context = server(pki, client_ca=pki.ca, crl_distribution_points=True)
        assert "not signed by a trusted CA" in handshake(context, other.issue("eve"))
        wait_until(lambda: "TLSv" in handshake(context, ann))
        assert "is revoked" in handshake(context, bob)
        web.shutdown()
    assert set(requested_paths) == {"/ca.crl"}


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"client_auth": "want"}, "client_auth"),
        ({"crl_distribution_points": True}, "crl"),
        ({"protocols": []}, "protocols"),
        ({"protocols": ["TLSv1.1"]}, "protocols[0]"),
        ({"cipher_suites": ["TLS_RSA_WITH_NULL_SHA"]}, "cipher_suites[0]"),
        ({"protocols": ["TLSv1.2"], "cipher_suites": ["TLS_AES_128_GCM_SHA256"]}, "cipher_suites"),
    ],
)
def test_a_table_that_cannot_do_what_it_says_is_refused(pki: Pki, keys: dict, named: str) -> None:
    with pytest.raises(ConfigError) as caught:
        server(pki, **keys)
    assert [problem.key for problem in caught.value.problems] == [f"admin.tls.{named}"]


def test_a_shared_port_serves_plain_clients_and_limits_silent_ones(pki: Pki, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls_transport, "SILENT_CONNECTIONS", 3)
    clock, wrapped = Clock(), Factory.forProtocol(AccumulatingProtocol)
    wrapped.protocolConnectionMade = None
    factory = tls_transport.TlsFactory(server(pki), wrapped, clock, accepts_plain=True)
    transports = [StringTransport() for _ in range(4)]
    for transport in transports:
        transport.protocol = factory.buildProtocol(transport.getPeer())
        transport.protocol.makeConnection(transport)
    oldest, plain, secure, silent = transports
    plain.protocol.dataReceived(b"ruok")
    secure.protocol.dataReceived(b"\x16")
    assert (oldest.disconnecting, silent.disconnecting, plain.protocol.data) == (True, False, b"ruok")
    assert isinstance(secure.protocol, tls_transport.TlsTransport)
    clock.advance(tls_transport.SILENCE_S)
    assert [each.disconnecting for each in (plain, secure, silent)] == [False, False, True]


def test_each_key_of_a_table_reaches_its_setting():
    names = "certificate", "private_key", "client_ca", "password", "password_file", "ca_password", "ca_password_file"
    same = {"client_auth": "want", "crl": "crl", "crl_distribution_points": True, "protocols": ("TLSv1.3",)}
    old, new = TLS_1_2_SUITES[:2], ("TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256")
    table = ServerTlsConfig(**{name: name for name in names}, **same, cipher_suites=new + old)
    passwords = {"password": Password(*names[3:5]), "ca_password": Password(*names[5:])}
    suites = {"ciphers": ":".join(old), "tls_1_3_ciphers": ":".join(new)}
    assert settings_of(table) == TlsSettings(*names[:3], **passwords, **suites, **same)
    least = settings_of(ServerTlsConfig(certificate="both"))
    assert (least.private_key, least.ciphers, least.password, least.ca_password) == (
        "both",
        CIPHERS,
        Password(),
        Password(),
    )


@pytest.mark.parametrize("is_shared", [False, True])
def test_an_http_listener_with_tls_takes_plain_requests_only_on_a_shared_port(pki, is_shared):
    wrapped, transport = Factory.forProtocol(AccumulatingProtocol), StringTransport()
    wrapped.protocolConnectionMade = None
    table = ServerTlsConfig(certificate=str(pki.issue("server").pem), port_unification=is_shared)
    transport.protocol = with_tls(table, wrapped, Clock()).buildProtocol(transport.getPeer())
    transport.protocol.makeConnection(transport)
    transport.protocol.dataReceived(b"GET / HTTP/1.1")
    assert (isinstance(transport.protocol, AccumulatingProtocol), transport.disconnecting) == (is_shared, not is_shared)
    assert with_tls(None, wrapped, Clock()) is wrapped
