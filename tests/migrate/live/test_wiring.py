"""How a member that is configured to migrate dials the old servers, with TLS and without, on a reactor in memory."""

from __future__ import annotations

import socket
import ssl
from contextlib import suppress
from dataclasses import replace

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.python.failure import Failure

from tests.migrate.scripted import Migrating
from tests.server.harness import Transport
from tests.support.pki import PASSWORD, Pki
from znoded.config.schema import MigrateConfig
from znoded.migrate.live import wiring
from znoded.migrate.live.packets import Kind, PacketReader


class Socket(Transport):
    has_no_delay = False

    def setTcpNoDelay(self, enabled):
        self.has_no_delay = enabled


def started(directory, host, settings=""):
    """Return a member with the real wiring, and its control."""
    (directory / "zoo.cfg").write_text(f"server.11={host}:2888:3888;2181\n{settings}")
    cell = Migrating()
    cell.control.stop()
    state, cell.replica.cluster_id = cell.member.state, "ours"
    state.config = replace(state.config, migrate=MigrateConfig(str(directory / "zoo.cfg")))
    control = wiring.make_control(state, cell.member.availability, cell.replica, cell.parts.migration, cell.clock)
    control.start()
    return cell, control


def accept(cell, *address):
    [factory] = [each[2] for each in cell.clock.tcpClients if each[:2] == address]
    protocol = factory.buildProtocol(None)
    protocol.makeConnection(wire := Socket())
    return protocol, wire


def test_the_quorum_port_is_greeted_without_delay(tmp_path):
    _, wire = accept(started(tmp_path, "127.0.0.2")[0], "127.0.0.2", 2888)
    assert ([each.kind for each in PacketReader().feed(wire.value())], wire.has_no_delay) == ([Kind.OBSERVERINFO], True)


def test_a_leader_is_greeted_over_tls_only_with_a_trusted_certificate_for_its_host(tmp_path):
    pki = Pki(tmp_path)
    own, trusted, foreign = (
        pki.issue("own").encrypted_pem(),
        pki.issue("leader"),
        Pki(tmp_path, "other").issue("foreign"),
    )
    (tmp_path / "password").write_text(PASSWORD)
    for leader, host, verifies, password, is_greeted in [
        (trusted, "127.0.0.1", "true", f"password={PASSWORD}", True),
        (trusted, "127.0.0.2", "false", "passwordPath=password", True),
        (trusted, "127.0.0.2", "true", f"password={PASSWORD}", False),
        (foreign, "127.0.0.1", "true", f"password={PASSWORD}", False),
        (foreign, "127.0.0.1", "false", f"password={PASSWORD}", False),
    ]:
        keys = f"keyStore.location={own}", f"keyStore.{password}", f"trustStore.location={pki.ca}"
        cell, control = started(
            tmp_path, host, "\nssl.quorum.".join(["sslQuorum=true", *keys, f"hostnameVerification={verifies}"])
        )
        protocol, wire = accept(cell, host, 2888)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(leader.pem)
        context.load_verify_locations(pki.ca)
        context.verify_mode, incoming, outgoing, received = ssl.CERT_REQUIRED, ssl.MemoryBIO(), ssl.MemoryBIO(), b""
        server = context.wrap_bio(incoming, outgoing, server_side=True)
        for _ in range(3):
            cell.clock.advance(0)
            incoming.write(wire.value())
            wire.clear()
            with suppress(ssl.SSLError):
                received += server.read()
            if outgoing.pending and not wire.disconnecting:
                protocol.dataReceived(outgoing.read())
        assert (bool(received), wire.disconnecting) == (is_greeted, not is_greeted)
        protocol.connectionLost(Failure(OSError()))
        assert ("hostnameVerification" in cell.parts.migration.follower.problem) == (
            leader is trusted and not is_greeted
        )
    Deferred.fromCoroutine(control.status())
    assert accept(cell, host, 2181)[1].value().startswith(b"srvr")


def test_a_name_is_resolved_to_each_of_its_addresses_once(monkeypatch):
    rows, found = [(0, 0, 0, "", (ip, 0)) for ip in ("::1", "127.0.0.2", "::1")], []
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, _port, **_: {"zk": rows}[host])
    monkeypatch.setattr(wiring, "deferToThread", maybeDeferred)
    for host in ("zk", "127.0.0.9"):
        wiring.resolve(host).addBoth(found.append)
    assert found == [["::1", "127.0.0.2"], ["127.0.0.9"]]
