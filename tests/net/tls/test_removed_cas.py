"""Which changes of a CA file close open connections, and which do not."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import NoEncryption, pkcs12
from OpenSSL import SSL
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from tests.net.tls.certificates import client_context
from tests.net.tls.connections import Connection, Receiver
from znoded.common.certificates import certificate_pem, issue, key_pem
from znoded.net.tls.contexts import ReloadingContext, TlsSettings, make_contexts
from znoded.net.tls.transport import TlsFactory


def issued(name, by=None, is_ca=False, days=9):
    until = datetime.now(UTC) + timedelta(days=days)
    return issue(name, by, x509.BasicConstraints(is_ca, None), since=until - timedelta(days=20), until=until)


def pem(*cas):
    return b"".join(certificate_pem(each.certificate) for each in cas)


def trust_store(*cas):
    entries = [pkcs12.PKCS12Certificate(each.certificate, b"%d" % number) for number, each in enumerate(cas)]
    return pkcs12.serialize_key_and_certificates(None, None, None, entries, NoEncryption())


OLD, NEW, NAMESAKE = (issued(name, is_ca=True) for name in ("old", "new", "old"))
MIDDLE = issued("middle", OLD, is_ca=True)


class Port:
    def __init__(self, folder, trusted, peers=False):
        self.ca, self._own, self._clock = folder / "ca", folder / "own", Clock()
        self.ca.write_bytes(trusted)
        self.renew(OLD)
        self.settings = TlsSettings(str(self._own), str(self._own), str(self.ca), client_auth="want")
        context = ReloadingContext(self.settings, self._clock.seconds)
        self._factory = TlsFactory(context, Factory.forProtocol(Receiver), self._clock, peers=peers)

    def renew(self, ca):
        own = issued("server", ca)
        self._own.write_bytes(key_pem(own.key) + pem(own))

    def dial(self, ca, *intermediates):
        connection, context = Connection(self._factory), client_context()
        if ca:
            certificate, key = issued("client", ca)
            context.use_certificate(certificate)
            context.use_privatekey(key)
        for each in intermediates:
            context.add_extra_chain_cert(each.certificate)
        connection.use_client(context)
        return connection

    def serves(self, connection):
        for _ in range(2):  # the handshake may wait for its turn
            connection.shake_hands()
            self._clock.advance(0)
        if connection.socket.disconnecting:
            return False
        connection.server.write(b"imok")
        return connection.records() == [b"imok"]

    def connect(self, *chain):
        assert self.serves(connection := self.dial(*chain))
        return connection

    def trust(self, content, seconds=8):
        self.ca.unlink(missing_ok=True)
        if content is not None:
            self.ca.write_bytes(content)
        for _ in range(seconds):
            self._clock.advance(1)
            self._factory.revocations.close_revoked()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("encode", [pem, trust_store])
@pytest.mark.parametrize(
    ("before", "after", "chain", "stays"),
    [
        ([OLD], [OLD, NEW], [OLD], True),
        ([OLD, NEW], [NEW], [OLD], False),
        ([OLD, NEW], [NEW], [OLD, OLD], False),
        ([OLD, NEW], [NEW], [NEW], True),
        ([OLD], [NEW], [None], True),
        ([OLD], [NAMESAKE], [OLD], False),
        ([OLD], [NAMESAKE, OLD], [OLD], True),
        ([OLD], [NEW], [MIDDLE, MIDDLE], False),
        ([OLD], [MIDDLE], [MIDDLE, MIDDLE], True),
        ([MIDDLE], [OLD], [MIDDLE, MIDDLE], True),
        ([OLD, MIDDLE], [OLD], [MIDDLE], False),
    ],
)
def test_an_open_connection_stays_if_a_new_one_would_pass(tmp_path, encode, before, after, chain, stays):
    port = Port(tmp_path, encode(*before))
    connection, slow = port.connect(*chain), port.dial(*chain)
    port.trust(encode(*after))
    assert [port.serves(each) for each in (connection, slow, port.dial(*chain))] == [stays] * 3


@pytest.mark.parametrize("encode", [pem, trust_store])
def test_an_unfinished_file_closes_nothing(tmp_path, encode):
    port, first = Port(tmp_path, whole := encode(NEW, OLD)), encode(NEW)
    connection = port.connect(OLD)
    cuts = [whole[: len(first) + extra] for extra in (1, 12, 27, 28, 200)]
    for content in None, b"", b"text", *cuts, whole[:-9], whole[: len(first)] + bytes(500), whole:
        port.trust(first, seconds=4)
        port.trust(content)
        assert port.serves(connection), content
    with capturedLogs() as events:
        for _ in range(8):  # a job that keeps writing the same file
            port.trust(first, seconds=1)
    assert not port.serves(connection)
    assert any("'CN=client' is signed by a CA that is no longer trusted" in formatEvent(each) for each in events)


def test_an_expired_certificate_still_has_its_ca(tmp_path):
    context = make_contexts(Port(tmp_path, pem(NAMESAKE, OLD)).settings).server
    expired = [SSL.X509.from_cryptography(issued("client", ca, days=-1).certificate) for ca in (OLD, NEW)]
    assert [context.get_app_data().has_ca_of(each, []) for each in expired] == [True, False]


def test_a_link_between_servers_stays_until_the_own_certificate_is_trusted(tmp_path):
    port = Port(tmp_path, pem(OLD), peers=True)
    link = port.connect(OLD)
    with capturedLogs() as events:
        port.trust(pem(NEW))
    assert port.serves(link)
    assert sum("install the new certificate" in formatEvent(each) for each in events) == 1
    port.renew(NEW)
    port.trust(pem(NEW))
    assert not port.serves(link)


def test_a_wrong_file_at_the_end_of_a_change_of_ca_closes_no_link_between_servers(tmp_path):
    port = Port(tmp_path, pem(OLD), peers=True)
    link = port.connect(OLD)
    port.renew(NEW)
    port.trust(pem(OLD, NEW))
    port.trust(pem(issued("unrelated", is_ca=True)))
    assert port.serves(link)
    port.trust(pem(NEW))
    assert not port.serves(link)


def test_a_tls_session_cannot_be_resumed_after_its_ca_has_gone(tmp_path):
    port = Port(tmp_path, pem(OLD))
    first = port.connect(OLD)
    port.trust(pem(NEW))
    second = port.dial(None)
    second.use_client(first.client.get_context())
    second.client.set_session(first.client.get_session())
    assert not port.serves(second)
