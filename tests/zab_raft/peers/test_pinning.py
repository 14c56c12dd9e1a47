"""A member's certificate must name its host."""

from types import SimpleNamespace

import pytest
from cryptography import x509
from OpenSSL import crypto
from twisted.logger import capturedLogs, formatEvent

from tests.support.pki import Pki
from tests.zab_raft.peers.loop import CELL, connect, introduce
from znoded.command import main
from znoded.common.certificates import issue
from znoded.config import parse
from znoded.member.replication import peer_port_is_open
from znoded.net.tls.certificate_hosts import names_host
from znoded.net.tls.contexts import ReloadingContext, TlsSettings
from znoded.zab_raft.peers.handshake import Purpose, Refused
from znoded.zab_raft.peers.identity import NO_CLUSTER, Identity, is_pinned, new_cluster_id
from znoded.zab_raft.peers.own_line import Listing
from znoded.zab_raft.peers.peers import Tls
from znoded.zab_raft.peers.pinning import Pinning

NEW_CELL = new_cluster_id()
MISMATCH = "member 2 is for billing.invalid, not for its host 127.0.0.1"


@pytest.fixture
def secured(member, tmp_path):
    """Makes a member with a certificate for 127.0.0.1 or, as a `stranger`, for billing.invalid."""
    main(["certs", str(tmp_path), "--hosts", "127.0.0.1,billing.invalid"])

    def make(number, stranger=False, cell=NEW_CELL, verify=None, incoming=True, **options):
        own = f"{tmp_path}/member-{2 if stranger else 1}"
        context = ReloadingContext(TlsSettings(f"{own}.crt", f"{own}.key", f"{tmp_path}/ca.crt"))
        tls = Tls(context, context, verify_hosts=False if stranger else verify, verify_incoming_hosts=incoming)
        return member(number, cell=cell, tls=tls, **options)

    return make


def dial(loop, source, target, purpose=Purpose.FRAMES):
    connection = loop.result_of(source.peers._dialler.dial(purpose, target.raft_id, target.number, target.address))
    connection.close()


def listing(number, host="127.0.0.1"):
    return {number: Listing(f"{host}:1", "")}


def test_members_with_their_own_certificates_connect(loop, secured):
    connect(loop, secured(1), secured(2))


@pytest.mark.parametrize("purpose", [Purpose.FRAMES, Purpose.SNAPSHOT, Purpose.ENTER])
def test_another_certificate_of_the_ca_is_refused_both_ways(loop, secured, tmp_path, purpose):
    first, stranger = secured(1), secured(2, stranger=True)
    introduce(first, stranger)
    for source, target in ((first, stranger), (stranger, first)):
        with pytest.raises(Refused, match=MISMATCH):
            dial(loop, source, target, purpose)
    assert not (tmp_path / "1/peers").exists(), "the stranger must not take the member's place"


@pytest.mark.parametrize("cell", [NO_CLUSTER, NEW_CELL], ids=["bootstrap", "join"])
def test_a_stranger_can_neither_bootstrap_nor_join(loop, secured, cell):
    first, stranger = secured(1, cell=cell, configured=listing(2)), secured(2, stranger=True, cell=NO_CLUSTER)
    with pytest.raises(Refused, match=MISMATCH):
        dial(loop, stranger, first, Purpose.ENTER)


def test_the_address_that_a_peer_announces_counts_for_nothing(loop, secured):
    first, stranger = secured(1), secured(9, stranger=True)
    introduce(first)
    stranger.peers._gate.address = "billing.invalid:1"
    with pytest.raises(Refused, match="knows no host of member 9"):
        dial(loop, stranger, first)


def test_a_member_that_moves_is_known_by_the_host_in_the_file(loop, secured):
    connect(loop, secured(1, configured=listing(2, "billing.invalid")), secured(2, stranger=True))


def test_an_open_connection_ends_when_its_member_gets_another_host(loop, secured):
    first, second = secured(1), secured(2)
    connect(loop, first, second)
    first.peers.set_members({1: (1, first.address), 2: (2, f"127.0.0.2:{second.port}")}, 2)
    loop.run_until(lambda: not second.peers.connected(1))


def test_a_cluster_of_the_first_release_warns_until_it_is_switched_on(loop, secured):
    assert not is_pinned(CELL)
    with capturedLogs() as events:
        first, stranger = secured(1, cell=CELL), secured(2, stranger=True, cell=CELL)
        connect(loop, first, stranger)
    lines = [formatEvent(event) for event in events]
    assert sum("created by znoded 0.1" in line for line in lines) == sum(MISMATCH in line for line in lines) == 1
    dial(loop, secured(3, cell=NO_CLUSTER, configured=listing(2)), stranger, Purpose.ENTER)
    with pytest.raises(Refused, match=MISMATCH):
        dial(loop, secured(4, cell=CELL, verify=True, configured=listing(2)), stranger)


def test_it_can_be_switched_off_or_kept_to_dialled_members(loop, secured):
    stranger = secured(2, stranger=True)
    connect(loop, secured(1, verify=False), stranger)
    third = secured(3, incoming=False, configured=listing(2))
    dial(loop, stranger, third, Purpose.ENTER)
    with pytest.raises(Refused, match=MISMATCH):
        dial(loop, third, stranger)


def test_names_are_matched_as_charts_write_them():
    names = [x509.DNSName(name) for name in ("*.zk-headless.prod.svc", "127.0.0.1", "*", "stack_zoo1")]
    certificate = issue("other", None, x509.SubjectAlternativeName(names)).certificate
    for host in ("zk-0.zk-headless.prod.svc", "ZK-1.zk-headless.prod.svc.", "127.0.0.1", "stack_zoo1"):
        assert names_host(certificate, host)
    for host in ("a.b.zk-headless.prod.svc", "zk-headless.prod.svc", "other", "127.0.0.2", "[::1]", ""):
        assert not names_host(certificate, host)
    assert names_host(issue("zk1", None).certificate, "zk1")


@pytest.mark.parametrize(
    ("peer", "more", "is_open"),
    [
        ("10.0.0.1:2888", {}, True),
        ("localhost:2888", {}, True),  # a name is served on every interface
        ("127.0.0.1:2888", {}, False),
        ("[::1]:2888", {}, False),
        ("10.0.0.1:2888", {"secret": "s" * 32}, False),
    ],
)
def test_which_peer_ports_get_a_warning(peer, more, is_open):
    assert peer_port_is_open(parse({"cluster": {"members": {"1": {"peer": peer}}, **more}}, {})) == is_open


def test_one_certificate_for_the_whole_cluster_admits_only_its_holders(loop, member, tmp_path):
    main(["certs", str(tmp_path), "--hosts", "cluster.invalid,billing.invalid"])

    def make(number, name, verify=None, **options):
        context = ReloadingContext(
            TlsSettings(*(f"{tmp_path}/{each}" for each in (f"{name}.crt", f"{name}.key", "ca.crt")))
        )
        return member(number, cell=NEW_CELL, tls=Tls(context, context, verify_hosts=verify), **options)

    everybody = listing(1) | listing(2) | listing(3) | listing(4)
    first, second = make(1, "member-1"), make(2, "member-1", configured=everybody)
    connect(loop, first, second)
    with pytest.raises(Refused, match="member 3 is for billing.invalid"):
        dial(loop, make(3, "member-2", verify=False), second, Purpose.ENTER)
    with pytest.raises(Refused, match="member 2 is for cluster.invalid"):
        dial(loop, make(4, "member-1", verify=True, configured=everybody), second, Purpose.ENTER)


@pytest.mark.parametrize(
    "pinning",
    [Pinning({}, False), Pinning({}, True, incoming=False), Pinning({}, None)],
    ids=["off", "outgoing", "0.1"],
)
def test_proxy_hosts_count_without_pinning(pinning, tmp_path):
    pki, old_cluster = Pki(tmp_path), Identity(bytes([1]) * 16, 1, 1, bytes(16))
    own, shown = (crypto.X509.from_cryptography(pki.issue(name).certificate) for name in ("member", "billing"))
    secure = SimpleNamespace(
        getPeerCertificate=lambda: shown, getHandle=lambda: SimpleNamespace(get_certificate=lambda: own)
    )
    assert "list one of its names in proxy.hosts" in pinning.why_not_proxy(old_cluster, secure, ["proxy1"])
    assert "showed no certificate" in pinning.why_not_proxy(old_cluster, object(), ["proxy1"])
    for transport, hosts in (secure, ["localhost"]), (secure, []), (object(), []):
        assert pinning.why_not_proxy(old_cluster, transport, hosts) == ""
