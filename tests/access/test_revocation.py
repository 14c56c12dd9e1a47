"""A revocation list counts at every port of a process, and refuses nothing else there."""

import pickle
from types import SimpleNamespace

import pytest
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock

from tests.access.handshakes import handshake, server
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess
from znoded.access.certificate_warnings import certificate_warnings
from znoded.access.revocation_files import follow_lists, read_list_files, start_revocations
from znoded.command import main
from znoded.config import load_toml, parse
from znoded.net import reloaded
from znoded.net.tls.contexts import TlsFilesError
from znoded.net.tls.shared_lists import revocations_of
from znoded.net.tls.transport import TlsFactory
from znoded.status.certificates import CertificateExpiry
from znoded.status.health_warnings import ServerMetrics, health_warnings


@pytest.fixture
def pki(tmp_path, monkeypatch):
    monkeypatch.setattr(reloaded, "CHECK_INTERVAL_S", 0)
    return Pki(tmp_path, "own")


def configured(pki, ca, **keys):
    return parse({"admin": {"tls": {"certificate": str(pki.issue("server").pem), "client_ca": str(ca), **keys}}})


def admits(reactor, pki, ca, client):
    """Whether a port of this process that has no list of its own lets the client in."""
    factory = TlsFactory(server(pki, client_ca=ca), Factory(), reactor)
    return "TLSv" in handshake(SimpleNamespace(serverConnectionForTLS=lambda _: factory.new_connection()), client)


@pytest.mark.parametrize("key", ["crl", "crl_distribution_points"])
def test_the_outdated_list_of_another_port_refuses_only_what_it_names(pki, key):
    ann, bob, reactor = pki.issue("ann"), pki.issue("bob"), Clock()
    pki.revoke(ann, days=-1)
    start_revocations(configured(pki, pki.ca, **{key: str(pki.crl) if key == "crl" else True}), reactor)
    assert [admits(reactor, pki, pki.ca, each) for each in (ann, bob)] == [False, True]


@pytest.mark.parametrize("name", ["other", "own"])
def test_a_list_shuts_out_no_client_of_the_port_s_other_ca(pki, tmp_path, tmp_path_factory, name):
    other, ann = Pki(tmp_path_factory.mktemp("other"), name), pki.issue("ann")
    (tmp_path / "both").write_bytes(pki.ca.read_bytes() + other.ca.read_bytes())
    pki.revoke(ann)
    context = server(pki, client_ca=tmp_path / "both", crl=pki.crl)
    assert ["TLSv" in handshake(context, each) for each in (ann, other.issue("bob"))] == [False, True]
    assert "TLSv" not in handshake(server(pki, client_ca=pki.ca, crl=other.crl), ann), "with the wrong file"


@pytest.mark.parametrize("name", ["öther_1 CA", "own"])
def test_a_trusted_ca_without_a_list_is_named_until_it_has_one(pki, tmp_path, tmp_path_factory, name):
    def warnings(**keys):
        start_revocations(config := configured(pki, tmp_path / "both", **keys), reactor := Clock())
        metrics = CertificateExpiry(config).revocation_metrics(revocations_of(reactor))
        values = {"_".join([*each.labels.values(), each.name]): each.value for each in metrics}
        return certificate_warnings(config) + [each.message for each in health_warnings([ServerMetrics("", values)], 0)]

    other, crl = Pki(tmp_path_factory.mktemp("other"), name), str(pki.crl)
    (tmp_path / "both").write_bytes(pki.ca.read_bytes() + other.ca.read_bytes())
    assert [f"no revocation list of the trusted CA 'CN={name}'" in each for each in warnings(crl=crl)] == [True, True]
    assert warnings() == warnings(crl=crl, crl_distribution_points=True) == warnings(crl=crl, client_auth="none") == []
    pki.crl.write_bytes(pki.crl.read_bytes() + other.crl.read_bytes())
    assert warnings(crl=crl) == []


@pytest.mark.tier("servers")
def test_status_names_a_ca_without_a_list_and_exits_with_0(pki, tmp_path, capsys):
    (tmp_path / "both").write_bytes(pki.ca.read_bytes() + Pki(tmp_path, "Second CA").ca.read_bytes())
    files = f'certificate = "{pki.issue("server").pem}"\nclient_ca = "{tmp_path}/both"\ncrl = "{pki.crl}"'
    with ServerProcess(tmp_path, f"[client.tls]\nlisten = []\nport_unification = true\n{files}") as member:
        for option in f"--hosts={member.address}", f"--admin=http://127.0.0.1:{member.admin_port}":
            assert not main(["status", "--strict", option])
            assert "no revocation list of the trusted CA 'CN=Second CA'" in capsys.readouterr().out


@pytest.mark.tier("ci")
def test_no_older_damaged_or_missing_file_brings_a_key_back_even_at_a_new_worker(pki, tmp_path):
    main(["certs", str(tmp_path), "--hosts=a", "--clients=ann,bob"])
    ca, file, parent = tmp_path / "ca.crt", tmp_path / "ca.crl", Clock()
    ann, bob = clients = [SimpleNamespace(pem=tmp_path / name) for name in ("ann", "bob")]
    for each in clients:
        each.pem.write_bytes(each.pem.with_suffix(".key").read_bytes() + each.pem.with_suffix(".crt").read_bytes())
    start_revocations(config := configured(pki, ca), parent)
    main(["certs", str(tmp_path), "--revoke=member-1"])
    older = file.read_bytes()
    assert admits(parent, pki, ca, ann)
    main(["certs", str(tmp_path), "--revoke=ann"])
    for content in (newest := file.read_bytes()), older[:200], b"", None, older, pki.crl.read_bytes():
        file.unlink() if content is None else file.write_bytes(content)
        follow_lists(config, worker := Clock(), pickle.loads(pickle.dumps(revocations_of(parent).by_file())))
        for process in parent, worker:
            assert [admits(process, pki, ca, each) for each in (ann, bob)] == [False, True]
        metrics = {
            each.name: each.value for each in CertificateExpiry(config).revocation_metrics(revocations_of(parent))
        }
        warnings = health_warnings([ServerMetrics("member 1", metrics)], 0)
        assert any("after a restart" in each.message for each in warnings) == (content != newest)


def test_a_damaged_file_stops_a_start_only_beside_a_ca_of_znoded(pki, tmp_path):
    main(["certs", str(tmp_path), "--hosts=a"])
    (tmp_path / "ca.crl").write_text("")
    start_revocations(configured(pki, pki.ca), Clock())
    with pytest.raises(TlsFilesError, match="copy it again"):
        read_list_files(configured(pki, tmp_path / "ca.crt"))
    (tmp_path / "ca.crl").unlink()
    assert read_list_files(configured(pki, tmp_path / "ca.crt")) == {str(tmp_path / "ca.crl"): []}


def test_a_server_warns_of_its_own_revoked_key(tmp_path):
    main(["init", str(tmp_path), "--hosts=a,b"])
    main(["certs", str(tmp_path), "--revoke=a"])
    (warning,), others = (certificate_warnings(load_toml(f"{tmp_path}/member-{n}/znoded.toml")) for n in (1, 2))
    assert ("is revoked" in warning, others) == (True, [])


def test_status_compares_only_servers_that_report_the_same_ca():
    counts = {"new": {"a": 2}, "behind": {"a": 0}, "older release": {}, "two CAs": {"a": 2, "b": 5}}
    servers = [
        ServerMetrics(name, {f"{ca}_certificate_revocations": count for ca, count in each.items()})
        for name, each in counts.items()
    ]
    (warning,) = health_warnings(servers, 0)
    assert warning.message.startswith("behind lacks the revocation list that new has")


def test_a_port_that_names_the_list_admits_the_clients_of_the_next_ca(pki, tmp_path):
    main(["certs", str(tmp_path), "--hosts=a", "--clients=ann,bob"])
    bob = SimpleNamespace(pem=tmp_path / "bob")
    for step in "--revoke=ann", "--new-ca=trust", "--new-ca=sign", "--new-ca=finish":
        assert not main(["certs", str(tmp_path), step])
        bob.pem.write_bytes((tmp_path / "bob.key").read_bytes() + (tmp_path / "bob.crt").read_bytes())
        assert "TLSv" in handshake(server(pki, client_ca=tmp_path / "ca.crt", crl=tmp_path / "ca.crl"), bob), step


def test_a_second_start_in_a_process_keeps_the_lists_in_force(pki):
    ann, reactor = pki.issue("ann"), Clock()
    pki.revoke(ann)
    start_revocations(config := configured(pki, pki.ca, crl=str(pki.crl)), reactor)
    pki.crl.write_text("damaged")
    start_revocations(config, reactor)
    assert not admits(reactor, pki, pki.ca, ann)


def test_the_lists_of_every_table_are_read_and_downloaded_only_if_one_says_so(pki, tmp_path, tmp_path_factory):
    other, ann, own = Pki(tmp_path_factory.mktemp("other")), pki.issue("ann"), {"certificate": str(pki.issue("s").pem)}
    pki.revoke(ann)
    for downloads in False, True:
        cell = {"upstream": ["zk1:2888"], "tls": own | {"ca": str(other.ca), "crl_distribution_points": downloads}}
        listeners = {"admin": {"tls": own}, "api": {"listen": ":1", "tls": own | {"client_ca": str(pki.ca)}}}
        config = parse(listeners | {"proxy": {"cells": {"a": cell}, "default_cell": "a"}})
        counts = {path: len(lists) for path, lists in read_list_files(config).items()}
        assert counts == {str(tmp_path / "ca.crl"): 0, str(other.crl): 1}
        start_revocations(config, reactor := Clock())
        assert admits(reactor, pki, pki.ca, ann) != downloads
