"""Detects ZooKeeper and its mode at a client port, with the `srvr` command, which every ZooKeeper allows."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress

from OpenSSL import SSL

from znoded.access.tls import settings_of
from znoded.common.addresses import Address
from znoded.common.word_client import parse_mode, response_chunks
from znoded.config import parse
from znoded.migrate.in_place.plan import Plan, address_of
from znoded.migrate.in_place.ports import LOOPBACK
from znoded.migrate.in_place.steps import Listens
from znoded.net.tls.contexts import make_contexts
from znoded.status.process import release_text

TIMEOUT_S = 3
#: The mode reported for a ZooKeeper that listens, but is not in the quorum or does not respond.
NOT_SERVING = "not serving"


class Probe:
    """Queries ZooKeeper servers for their mode, such as "leader". The constructor raises ConfigError or TlsFilesError.

    If ZooKeeper has only a TLS port, the probe presents ZooKeeper's own certificate.
    """

    def __init__(self, plan: Plan) -> None:
        self.private = f"{LOOPBACK}:{plan.ports.private}"
        self._tls = None
        self._member_releases = {plan.release, release_text()}
        address = plan.offer.plain or plan.offer.secure
        assert address is not None, "the plan has a client port"
        self.public = address_of(address, LOOPBACK)
        if not plan.offer.plain and (tls := parse({"client": plan.table["client"]}).client.tls):
            self._tls = make_contexts(settings_of(tls)).client

    def local_state(self, member_has_ports: bool) -> tuple[Listens, str]:
        """Return whether the local ZooKeeper is on its public port, its loopback port or down, and its `srvr` mode."""
        if mode := self._mode(self.private, None):
            return Listens.PRIVATE, mode
        mode = "" if member_has_ports else self.mode_at(self.public)
        return Listens.PUBLIC if mode else Listens.NOWHERE, mode

    def mode_at(self, address: str) -> str:
        """Return the `srvr` mode of the ZooKeeper at `address`; empty if the port is closed or znoded has it."""
        return self._mode(address, self._tls)

    def _mode(self, address: str, tls: SSL.Context | None) -> str:
        response = _srvr(address, tls)
        if response is None or any(release in response for release in self._member_releases):
            return ""
        return parse_mode(response) or NOT_SERVING


def _srvr(address: str, tls: SSL.Context | None) -> str | None:
    """Send `srvr` and return the response, which an error may truncate. Return None if connecting fails."""
    try:
        connection = socket.create_connection(Address.parse(address), TIMEOUT_S)
    except OSError:
        return None
    response = bytearray()
    with connection, suppress(OSError, SSL.Error):
        stream = _wrap_tls(connection, tls) if tls else connection
        for part in response_chunks(stream, b"srvr", TIMEOUT_S):
            response += part
    return response.decode(errors="replace")


def _wrap_tls(connection: socket.socket, tls: SSL.Context) -> SSL.Connection:
    """Wrap a client socket in TLS. Nothing secret is sent, so the server's certificate is not verified."""
    connection.settimeout(None)  # OpenSSL honours only kernel timeouts
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", TIMEOUT_S, 0))
    secured = SSL.Connection(tls, connection)
    secured.set_verify(SSL.VERIFY_NONE, lambda *_: True)
    secured.set_connect_state()
    return secured
