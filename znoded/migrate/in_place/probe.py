"""Asks a client port who answers there, with `srvr`, which every ZooKeeper allows."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress

from OpenSSL import SSL

from znoded.access.tls import settings_of
from znoded.common.addresses import Address
from znoded.common.word_client import answer_parts, mode_in
from znoded.config import parse
from znoded.migrate.in_place.plan import Plan, address_of
from znoded.migrate.in_place.ports import LOOPBACK
from znoded.migrate.in_place.steps import Listens
from znoded.net.tls.contexts import make_contexts
from znoded.status.process import release_text

TIMEOUT_S = 3
#: ZooKeeper listens, and is not in the quorum or does not answer.
NOT_SERVING = "not serving"


class Probe:
    """Where ZooKeeper has only a TLS port, its own certificate is shown to it. Raises ConfigError or TlsFilesError."""

    def __init__(self, plan: Plan) -> None:
        self.private = f"{LOOPBACK}:{plan.ports.private}"
        self._tls = None
        self._member_releases = {plan.release, release_text()}
        place = plan.offer.plain or plan.offer.secure
        assert place is not None, "the plan has a client port"
        self.public = address_of(place, LOOPBACK)
        if not plan.offer.plain and (tls := parse({"client": plan.table["client"]}).client.tls):
            self._tls = make_contexts(settings_of(tls)).client

    def own(self, member_has_ports: bool) -> tuple[Listens, str]:
        """Where this machine's ZooKeeper listens, and its mode."""
        if mode := self._mode(self.private, None):
            return Listens.PRIVATE, mode
        mode = "" if member_has_ports else self.at(self.public)
        return Listens.PUBLIC if mode else Listens.NOWHERE, mode

    def at(self, address: str) -> str:
        """The mode of the ZooKeeper at a client address; empty if the port is closed or a member's."""
        return self._mode(address, self._tls)

    def _mode(self, address: str, tls: SSL.Context | None) -> str:
        answer = _srvr(address, tls)
        if answer is None or any(release in answer for release in self._member_releases):
            return ""
        return mode_in(answer) or NOT_SERVING


def _srvr(address: str, tls: SSL.Context | None) -> str | None:
    """What was answered before any error; None if no connection can be made."""
    try:
        connection = socket.create_connection(Address.parse(address), TIMEOUT_S)
    except OSError:
        return None
    answer = bytearray()
    with connection, suppress(OSError, SSL.Error):
        stream = _secured(connection, tls) if tls else connection
        for part in answer_parts(stream, b"srvr", TIMEOUT_S):
            answer += part
    return answer.decode(errors="replace")


def _secured(connection: socket.socket, tls: SSL.Context) -> SSL.Connection:
    """Nothing secret is sent, so the server is not verified."""
    connection.settimeout(None)  # OpenSSL knows only the kernel's timeouts
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", TIMEOUT_S, 0))
    secured = SSL.Connection(tls, connection)
    secured.set_verify(SSL.VERIFY_NONE, lambda *_: True)
    secured.set_connect_state()
    return secured
