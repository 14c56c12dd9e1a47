"""Warnings of the clients' certificates, CAs and revocation lists that are about to lock clients out."""

import json
import socket
import ssl
import time
from datetime import UTC, datetime, timedelta
from urllib.request import urlopen

import pytest
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import CertificateRevocationListBuilder
from OpenSSL.crypto import X509
from twisted.internet.task import Clock

from tests.support.pki import Pki
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_for_value
from znoded.access.revocation_files import start_revocations
from znoded.command import main
from znoded.common.certificates import Pair, certificate_pem, issue, key_pem, renewed
from znoded.common.word_client import send_word
from znoded.config import parse
from znoded.net import reloaded
from znoded.net.tls.deadlines import MAX_RECENT, RECENT_S
from znoded.net.tls.shared_lists import revocations_of
from znoded.status.certificates import MAX_DEADLINES, CertificateExpiry
from znoded.status.health_warnings import DAY_S, ServerMetrics, health_warnings


def day(days):
    return datetime.now(UTC) + timedelta(days=days)


def pair(name, issuer=None, left=300, age=300):
    return issue(name, issuer, since=day(-age), until=day(left))


def crl(ca, left, age=300):
    builder = CertificateRevocationListBuilder(ca.certificate.subject, day(-age), day(left))
    return builder.sign(ca.key, SHA256()).public_bytes(Encoding.PEM)


CA = pair("ca")


@pytest.fixture(autouse=True)
def reloads_at_once(monkeypatch):
    monkeypatch.setattr(reloaded, "CHECK_INTERVAL_S", 0)


class Server:
    """The first of `cas` has signed its own certificate."""

    def __init__(self, directory, *cas, **keys):
        self.ca_file, own = directory / "ca.crt", directory / "own.crt"
        certificate, key = pair("own", cas[0])
        own.write_bytes(certificate_pem(certificate) + key_pem(key))
        self.trust(*cas)
        config = parse({"admin": {"tls": {"certificate": str(own), "client_ca": str(self.ca_file), **keys}}})
        start_revocations(config, reactor := Clock())
        self.expiry, self.revocations = CertificateExpiry(config), revocations_of(reactor)
        self.clients = self.revocations.clients

    def trust(self, *cas):
        self.ca_file.write_bytes(b"".join(certificate_pem(each.certificate) for each in cas))

    def connect(self, *chain, host="a", ago_s=0):
        verified = [X509.from_cryptography(each.certificate) for each in chain]
        self.clients.add(object(), host, verified, time.time() - ago_s)

    def due(self):
        return [each.what for each in self.expiry.deadlines(self.revocations) if each.warn_s <= time.time()]


@pytest.mark.parametrize(
    ("issuer", "age", "left", "connected_days", "warns"),
    [
        ("ca", 350, 15, 0, False),
        ("ca", 350, 13, 100, True),
        ("ca", 350, -1, 100, True),
        ("ca", 20, 10, 0, False),
        ("ca", 0.5, 0.5, 0, False),
        ("ca", 0.9, 0.1, 0, True),
        ("ca", 5, -4, 5, False),
        ("znoded ca", 0, 1, 0, True),
    ],
)
def test_short_lived_certificates_warn_only_when_shown_late(tmp_path, issuer, age, left, connected_days, warns):
    server = Server(tmp_path, ca := pair(issuer))
    server.connect(pair("app", ca, left, age), ca, ago_s=connected_days * DAY_S)
    assert bool(server.due()) == warns


def test_a_closed_connection_counts_briefly_or_until_its_host_shows_a_renewal(tmp_path):
    server = Server(tmp_path, CA)
    for host, ago_s in ("renewed", 0), ("forgotten", 0), ("gone", RECENT_S):
        server.connect(pair("app\n", CA, 1), CA, host=host, ago_s=ago_s)
    server.connect(pair("app\n", CA), CA, host="renewed")
    assert len(server.due()) == 3
    server.clients.open.clear()
    assert server.due() == [r"the certificate of client 'CN=app\n' from forgotten"]


def test_memory_and_series_are_bounded(tmp_path):
    server, chain = Server(tmp_path, CA), [X509.from_cryptography(pair("app", CA, 1).certificate)]
    for host in range(MAX_RECENT + 5):
        server.clients.add(None, str(host), chain, time.time())
    assert (len(server.clients.in_use(time.time())), len(server.due())) == (MAX_RECENT, MAX_DEADLINES)


def test_an_intermediate_ca_is_named(tmp_path):
    server, middle = Server(tmp_path, CA), pair("middle", CA, 1)
    server.connect(pair("app", middle), middle, CA)
    assert server.due() == ["the CA 'CN=middle' of client 'CN=app' from a"]


def test_a_ca_in_a_bundle_counts_while_it_is_used_and_neither_renewed_nor_removed(tmp_path):
    own, metrics, used, unused = (pair(name, left=n) for n, name in enumerate(("own", "znoded m", "used", "unused")))
    server = Server(tmp_path, own, metrics, used, unused, CA)
    server.connect(pair("app", used), used)
    assert server.due() == [f"the CA 'CN={name}' in '{server.ca_file}'" for name in ("own", "znoded m", "used")]
    server.trust(own, Pair(renewed(own.certificate, own, day(300)), own.key), unused, CA)
    assert server.due() == []


def test_a_list_counts_if_it_can_refuse_and_is_the_newest_of_its_ca(tmp_path):
    (file := tmp_path / "ca.crl").write_bytes(ending := crl(CA, 1))
    assert Server(tmp_path, CA).due() == []
    server = Server(tmp_path, CA, crl=str(file))
    assert server.due() == [f"the revocation list of 'CN=ca' in '{file}'"]
    file.write_bytes(crl(CA, 7, age=0) + ending)
    assert server.due() == []


def test_a_downloaded_list_counts(tmp_path):
    pki = Pki(tmp_path, "other")
    server = Server(tmp_path, CA, pki, crl_distribution_points=True)
    server.revocations.revoked_in([X509.from_cryptography(each.certificate) for each in (pki.issue("app"), pki)])
    assert server.due() == ["the revocation list of 'CN=other' at its URL"]


def test_the_list_of_a_replaced_ca_warns_of_nothing_whether_it_stays_or_goes(tmp_path):
    old, file = pair("old"), tmp_path / "ca.crl"
    file.write_bytes(crl(old, -1))
    server = Server(tmp_path, CA, old, crl=str(file))
    server.connect(pair("app", old), old)
    assert server.due()
    server.trust(CA)
    for content, of_new_ca in (crl(old, -1), ["certificate_list_missing"]), (crl(CA, 300), []):
        file.write_bytes(content)
        assert server.due() == []
        assert [each.name for each in server.expiry.revocation_metrics(server.revocations) if each.value] == of_new_ca


def test_status_warns_without_an_admin_listener_too():
    (warning,) = health_warnings([ServerMetrics("member 1", {"certificate_deadlines_due": "1"})], 0)
    assert "--admin" in warning.message


@pytest.mark.tier("servers")
def test_status_names_the_clients_of_every_port_and_process_until_they_are_renewed(tmp_path, capsys):
    pki, api, metrics, feed = Pki(tmp_path), free_port(), free_port(), f"127.0.0.1:{free_port()}"
    table = f'certificate = "{pki.issue("server").pem}"\nclient_ca = "{pki.ca}"\nport_unification = true\n'
    both = f"[client.tls]\nlisten = []\n{table}[admin.tls]\n{table}"
    toml = f"""{both}[proxy]\nlisten = "{feed}"
        [api]\nlisten = "127.0.0.1:{api}"\n[api.tls]\n{table}
        [metrics]\nlisten = "127.0.0.1:{metrics}"\n[metrics.tls]\n{table}"""

    def visit(name, port, days):
        context = ssl.create_default_context(cafile=pki.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(pki.issue(name, days).pem)
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="localhost") as tls:
            tls.sendall(b"ruok" if port in (member.port, proxy.port) else b"GET / HTTP/1.0\r\n\r\n")
            assert tls.recv(4)

    def named():
        main(["status", "--json", "--admin", member.admin_url])
        warnings = json.loads(capsys.readouterr().out)["warnings"]
        return {each["message"].split("'")[1].removeprefix("CN=") for each in warnings if each["kind"] == "certificate"}

    with (
        ServerProcess(tmp_path, toml) as member,
        ProxyProcess(tmp_path / "proxy", [feed], f"[client]\nworkers = 2\ndrain_ms = 0\n{both}") as proxy,
    ):
        ports = {"kazoo": member.port, "api": api, "ops": member.admin_port, "scraper": metrics}
        ports["edge"] = proxy.admin_port
        for name, port in (ports | {"worker": proxy.port}).items():
            visit(name, port, 1)
        wait_for_value(named, lambda names: names == {*ports, "worker"})
        with urlopen(f"{proxy.admin_url}/metrics") as answer:
            assert b'{due="1",what="the certificate of client \'CN=worker\' from 127.0.0.1"}' in answer.read()
        assert "CN=" not in str(send_word(("127.0.0.1", member.port), b"mntr", 60))
        for name, port in ports.items():
            visit(name, port, 30)
        wait_for_value(named, lambda names: names == {"worker"})
